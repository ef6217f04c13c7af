package sitedns

import "github.com/tripod-cluster/tripod/internal/hostapi"

const maxRequestBytes = 1 << 20

var (
	// SettingsRoute returns the stored settings.
	SettingsRoute = hostapi.Define[hostapi.None, Settings](hostapi.Spec{
		Method: "GET", Path: "/v1/dns", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	// ExportRoute returns them on the Kubernetes API's port, for `controld import` in another cluster.
	ExportRoute = hostapi.Define[hostapi.None, Settings](hostapi.Spec{
		Method: "GET", Path: "/tripod/v1/dns", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized,
	})
	// StatusRoute also asks every node whether it uses them.
	StatusRoute = hostapi.Define[hostapi.None, Status](hostapi.Spec{
		Method: "GET", Path: "/v1/dns/status", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	// ChangeRoute changes the settings, waits briefly for the nodes, and returns warnings.
	ChangeRoute = hostapi.Define[Change, []string](hostapi.Spec{
		Method: "POST", Path: "/v1/dns", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Changed the DNS settings", DryRun: true, MaxRequestBytes: maxRequestBytes,
	})
	// NodeStateRoute reports which settings a node uses.
	NodeStateRoute = hostapi.Define[hostapi.None, NodeState](hostapi.Spec{
		Method: "GET", Path: "/operations/dns", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxResponseBytes: 4 << 10,
	})
	// NodeCheckRoute has a node check proposed settings and probe their servers. It changes nothing.
	NodeCheckRoute = hostapi.Define[Settings, CheckResult](hostapi.Spec{
		Method: "POST", Path: "/operations/dns/check", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxRequestBytes: maxRequestBytes,
	})
)

// Status is the output of `controld dns`.
type Status struct {
	Settings
	// NotApplied has the reason for each node that is not known to use the settings.
	NotApplied map[string]string `json:"notApplied,omitempty"`
	// Unanswered names the nodes in NotApplied that are Ready, but did not answer.
	Unanswered []string `json:"unanswered,omitempty"`
}

// NodeState identifies the settings that a node uses.
type NodeState struct {
	Digest string `json:"digest"`
	// Disabled is true if noded.yaml names another cluster DNS server.
	Disabled bool `json:"disabled,omitempty"`
}

// CheckResult is a node's assessment of proposed settings.
type CheckResult struct {
	// Refusal says why the settings cannot work. It is empty if they can.
	Refusal string `json:"refusal,omitempty"`
	// Unreachable lists the servers that did not respond.
	Unreachable []string `json:"unreachable,omitempty"`
}
