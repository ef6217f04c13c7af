package sections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

const (
	legacyProfile   = "legacy"
	securityTimeout = 15 * time.Minute
)

func (s *Security) validate(errs *keyErrors) {
	if s == nil {
		return
	}
	oneOf := func(key, value string, allowed ...string) {
		if value != "" && !slices.Contains(allowed, value) {
			errs.addf("security."+key, "%q is not known: write %s", value, strings.Join(allowed, " or "))
		}
	}
	if s.Profile != legacyProfile {
		oneOf("profile", s.Profile, string(security.Standard), string(security.CIS))
	}
	oneOf("tlsMinVersion", s.TLSMinVersion, "1.2", "1.3")
	oneOf("podEncryption", s.PodEncryption, security.WireGuard, None)
	oneOf("serviceAccountAlgorithm", s.ServiceAccountAlgorithm, "ES256", "RS256")
}

func (p *planner) planSecurity(want *Security) {
	if want == nil {
		return
	}
	have := p.have.exportSecurity()
	if wanted := want.ServiceAccountAlgorithm; wanted != "" && wanted != have.ServiceAccountAlgorithm {
		p.refusals.addf("security.serviceAccountAlgorithm", "the site has %s: write that, or run `controld certificates rotate --service-account-algorithm %s` first", have.ServiceAccountAlgorithm, wanted)
	}
	profile := cmp.Or(want.Profile, have.Profile)
	var changed differences
	changed.compare("the profile", have.Profile, profile)
	changed.compare("the minimum TLS version", have.TLSMinVersion, cmp.Or(want.TLSMinVersion, have.TLSMinVersion))
	changed.compare("the pod encryption", have.PodEncryption, cmp.Or(want.PodEncryption, have.PodEncryption))
	switch {
	case len(changed) == 0:
	case profile == legacyProfile && have.Profile != legacyProfile:
		p.refusals.addf("security.profile", "only a restore returns a site to the legacy profile: write standard or cis")
	case profile == legacyProfile:
		p.refusals.addf("security.profile", "the legacy profile has no other settings: write standard or cis")
	default:
		request := securityapi.HardenRequest{Profile: security.Profile(want.Profile), TLSMinVersion: want.TLSMinVersion, PodEncryption: want.PodEncryption}
		p.addHardening(request, changed)
	}
}

func (p *planner) addHardening(request securityapi.HardenRequest, changed differences) {
	client, previous := securityapi.NewClient(p.admin), p.have.security.Settings
	step := Step{Key: "security", Description: "change " + changed.String(), Effects: "The peers restart one at a time, and then every noded. Pods keep running."}
	if request.Profile == security.CIS && previous.Profile != security.CIS {
		step.Effects += " Pods get a seccomp profile and a PID limit: `controld harden --profile cis --dry-run` lists the workloads."
	}
	step.Check = func(ctx context.Context) error {
		preview := request
		preview.DryRun = true
		result, err := client.Harden(ctx, preview)
		if err != nil || len(result.Blockers) == 0 {
			return err
		}
		return errors.New("the cluster is not ready for this change:\n  " + strings.Join(result.Blockers, "\n  "))
	}
	var result securityapi.HardenResult
	p.addRestart(step, func(ctx context.Context, out io.Writer) (err error) {
		result, err = client.Harden(ctx, request)
		printWarnings(out, result.Warnings)
		return err
	}, func(ctx context.Context, out io.Writer) error { return p.awaitSecurity(ctx, out, result.Settings) })
}

func (p *planner) awaitSecurity(ctx context.Context, out io.Writer, want security.Settings) error {
	ctx, cancel := context.WithTimeout(ctx, securityTimeout)
	defer cancel()
	client, show := securityapi.NewClient(p.admin), showChanges(out)
	status, err := securityapi.AwaitRollout(ctx, client.Security, want, show)
	if err != nil {
		return err
	}
	for _, node := range status.OfflineNodes {
		printWarnings(out, []string{"node " + node + " is not ready, and applies the settings when it returns"})
	}
	if !want.Hardened() {
		return nil
	}
	return errorOf(securityapi.AwaitRewrite(ctx, client.SecretEncryption, time.Second, securityapi.RewriteStallTimeout, show))
}

func printWarnings(out io.Writer, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(out, "warning:", warning)
	}
}
