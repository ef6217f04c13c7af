package securityapi

import (
	"cmp"
	"context"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket.
var (
	SecurityRoute = hostapi.Define[hostapi.None, peer.SecurityStatus](hostapi.Spec{
		Method: "GET", Path: "/v1/security", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	HardenRoute = hostapi.Define[HardenRequest, HardenResult](hostapi.Spec{
		Method: "POST", Path: "/v1/security", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Set the security settings",
	})
)

// HardenRequest changes the security settings. An empty field keeps the cluster's value.
type HardenRequest struct {
	Profile       security.Profile `json:"profile,omitempty"`
	TLSMinVersion string           `json:"tlsMinVersion,omitempty"`
	// PodEncryption is "wireguard" or "none".
	PodEncryption string `json:"podEncryption,omitempty"`
	DryRun        bool   `json:"dryRun,omitempty"`
}

// ApplyTo returns the settings that result from the request. They have at least the standard profile.
func (q HardenRequest) ApplyTo(s security.Settings) (security.Settings, error) {
	s.Profile = cmp.Or(q.Profile, s.Profile, security.Standard)
	if q.TLSMinVersion != "" && q.TLSMinVersion != cmp.Or(s.TLSMinVersion, "1.2") {
		s.TLSMinVersion = q.TLSMinVersion
	}
	if s.PodEncryption = cmp.Or(q.PodEncryption, s.PodEncryption); s.PodEncryption == "none" {
		s.PodEncryption = ""
	}
	return s, s.Validate()
}

// HardenResult is what `controld harden -o json` prints.
type HardenResult struct {
	Previous security.Settings `json:"previous"`
	Settings security.Settings `json:"settings"`
	// Changed reports whether the settings were changed, or in a dry run, whether they would be.
	Changed bool `json:"changed"`
	DryRun  bool `json:"dryRun,omitempty"`
	// Blockers are the reasons why the change would be refused. Only a dry run sets them.
	Blockers []string `json:"blockers,omitempty"`
	// Affected lists the effects of the CIS profile. Outside a dry run, it has only those of Pod Security.
	Affected []AffectedWorkload `json:"affected,omitempty"`
	Warnings []string           `json:"warnings,omitempty"`
}

// AffectedWorkload is one effect of the CIS profile on one workload.
type AffectedWorkload struct {
	Namespace string `json:"namespace"`
	Kind      string `json:"kind"`
	Name      string `json:"name"`
	// Control is "pod-security", "seccomp" or "pid-limit".
	Control string `json:"control"`
	Effect  string `json:"effect"`
}

// Security returns the security settings and the progress of their rollout.
func (c Client) Security(ctx context.Context) (s peer.SecurityStatus, err error) {
	return hostapi.Call(ctx, c.admin, SecurityRoute, hostapi.None{})
}

// Harden stores new security settings, or previews them. It does not wait for the rollout.
func (c Client) Harden(ctx context.Context, q HardenRequest) (r HardenResult, err error) {
	return hostapi.Call(ctx, c.admin, HardenRoute, q)
}
