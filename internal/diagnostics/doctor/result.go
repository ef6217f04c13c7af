// Package doctor defines what the parts of `controld doctor` exchange: the result of a check, the requests that a peer
// sends to the hosts, and the report with its text form.
//
// controlplane/internal/diagnostics/diagnosis coordinates a run, and noded/internal/diagnostics/nodeprobe runs the probes on a node. Hosts may
// run different releases, so fields may be added to these types, but not changed.
package doctor

import "github.com/tripod-cluster/tripod/internal/diagnostics/health"

// Check is the stable name of a check.
type Check string

// The checks, which docs/troubleshoot/doctor.md describes.
const (
	CheckHosts          Check = "hosts"
	CheckStatus         Check = "status"
	CheckDiskSpace      Check = "disk-space"
	CheckDiskLatency    Check = "disk-latency"
	CheckLinks          Check = "links"
	CheckClocks         Check = "clocks"
	CheckPodNetwork     Check = "pod-network"
	CheckClusterDNS     Check = "cluster-dns"
	CheckUpstreamDNS    Check = "upstream-dns"
	CheckService        Check = "service"
	CheckVirtualIP      Check = "virtual-ip"
	CheckLoadBalancers  Check = "load-balancers"
	CheckImagePull      Check = "image-pull"
	CheckVolumes        Check = "volumes"
	CheckWebhooks       Check = "webhooks"
	CheckAggregatedAPIs Check = "aggregated-apis"
	CheckWorkloads      Check = "workloads"
)

// Checks lists the checks in the order of the report.
var Checks = []Check{
	CheckHosts, CheckStatus, CheckDiskSpace, CheckDiskLatency, CheckLinks, CheckClocks, CheckPodNetwork, CheckClusterDNS,
	CheckUpstreamDNS, CheckService, CheckLoadBalancers, CheckImagePull, CheckVolumes, CheckWebhooks, CheckAggregatedAPIs, CheckWorkloads,
	CheckVirtualIP,
}

// Result is the outcome of a check for one object, such as a disk or an address. The check has passed if Warning and
// SkipReason are both unset.
type Result struct {
	Check      Check           `json:"check"`
	Warning    *health.Warning `json:"warning,omitempty"`
	SkipReason string          `json:"skipReason,omitempty"`
	// Reporter is the host on which the check ran or was skipped. The coordinating peer sets it.
	Reporter string `json:"-"`
}

// Pass returns a result that says that the check ran and found no problem.
func (c Check) Pass() Result { return Result{Check: c} }

// Fail returns a result with a finding.
func (c Check) Fail(w health.Warning) Result { return Result{Check: c, Warning: &w} }

// Skip returns a result that says why the check did not run, or could not decide.
func (c Check) Skip(reason string) Result { return Result{Check: c, SkipReason: reason} }

// FromWarnings returns a result for each warning, and a passing result if none of them is a problem.
func (c Check) FromWarnings(warnings []health.Warning) (results []Result) {
	for _, w := range warnings {
		results = append(results, c.Fail(w))
	}
	if len(health.Problems(warnings)) == 0 {
		results = append(results, c.Pass())
	}
	return results
}
