package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
)

const (
	maxResultsPerNode      = 4 * doctor.MaxTargets
	maxNodeWarningsPerCode = 5
	maxTextBytes           = 1000
)

var errTimeLimit = errors.New("the run reached its time limit before it got to the host")

// The checks that a daemon's inspection covers.
var inspectionChecks = map[hostclient.Role][]health.Check{
	hostclient.RolePeer: {health.CheckStatus, health.CheckDiskSpace, health.CheckDiskLatency, health.CheckLinks, health.CheckClocks, health.CheckWebhooks, health.CheckAggregatedAPIs, health.CheckVirtualIP},
	hostclient.RoleNode: {health.CheckStatus, health.CheckDiskSpace, health.CheckDiskLatency, health.CheckLinks, health.CheckClocks, health.CheckUpstreamDNS},
}

// probeChecks are the active probes that every node in the sample runs.
var probeChecks = []health.Check{health.CheckPodNetwork, health.CheckClusterDNS, health.CheckService, health.CheckImagePull, health.CheckVolumes}

var daemonNames = map[hostclient.Role]string{hostclient.RolePeer: "controld", hostclient.RoleNode: "noded"}

// acceptResults attributes results to the host that sent them. A node can report only a bounded amount, and only about
// itself. Its severities and fixes are replaced with the catalog's, because an operator runs the fixes as root.
func acceptResults(host hostclient.Host, results []health.Result) (accepted []health.Result) {
	isNode := host.Role == hostclient.RoleNode
	if isNode {
		results = results[:min(len(results), maxResultsPerNode)]
	}
	warningsByCode := map[health.Code]int{}
	for _, result := range results {
		if result.Warning != nil && isNode {
			check, w := health.Check(result.Check), nodeWarning(host.Name, *result.Warning)
			if warningsByCode[w.Code]++; warningsByCode[w.Code] > maxNodeWarningsPerCode {
				result = check.Skip("further findings of the same kind are not listed")
			} else {
				result = check.Found(w)
			}
		}
		result.Reporter, result.Message = host.Name, health.Truncate(result.Message, maxTextBytes)
		accepted = append(accepted, result)
	}
	return accepted
}

func nodeWarning(node string, reported health.Warning) health.Warning {
	w := health.New(reported.Code, node, health.Truncate(reported.Message, maxTextBytes))
	if _, known := health.Lookup(w.Code); !known { // The node may run a later release.
		w = health.New(health.UnknownNodeProblem, node, w.Message)
	}
	if reported.Severity == health.SeverityInfo {
		w.Severity = health.SeverityInfo
	}
	w.Subject, w.Since = health.Truncate(reported.Subject, maxTextBytes), reported.Since
	return w
}

func skipOn(host, reason string, checks ...health.Check) (results []health.Result) {
	for _, check := range checks {
		results = append(results, health.Result{Check: string(check), Status: health.StatusSkipped, Message: reason, Reporter: host})
	}
	return results
}

// checkResponses explains why daemons did not respond, and records the checks that are missing for that reason.
func checkResponses(hosts []inspectedHost) (results []health.Result) {
	lacksAddress := slices.ContainsFunc(hosts, isSelfWithoutAddress)
	addressIsUp := map[string]bool{}
	for _, h := range hosts {
		addressIsUp[h.Host.Address] = addressIsUp[h.Host.Address] || h.Value.connected || !isSilence(h.Err) && !errors.Is(h.Err, errTimeLimit)
	}
	for _, h := range hosts {
		reason := "no response"
		switch {
		case h.Err == nil:
			results = append(results, health.CheckHosts.Pass(""))
			continue
		case errors.Is(h.Err, errKubelet):
			reason = h.Err.Error()
			results = append(results, health.CheckHosts.Found(health.New(health.NodeRunsKubelet, h.Host.Name,
				"the built-in cluster DNS does not answer this node's pods, because it needs noded on the host")))
		case lacksAddress && isSilence(h.Err):
			reason = "unreachable while this peer lacks its address"
			results = append(results, skipOn(h.Host.Name, reason, health.CheckHosts)...)
		default:
			results = append(results, health.CheckHosts.Found(explainFailure(h, addressIsUp[h.Host.Address])))
		}
		results = append(results, skipOn(h.Host.Name, reason, inspectionChecks[h.Host.Role]...)...)
		if h.Host.Role == hostclient.RoleNode {
			results = append(results, skipOn(h.Host.Name, reason, probeChecks...)...)
		}
	}
	return results
}

func isSelfWithoutAddress(h inspectedHost) bool {
	return h.Host.Self && slices.ContainsFunc(h.Value.Results, func(r health.Result) bool {
		return r.Warning != nil && r.Warning.Code == health.PeerAddressMissing && r.Warning.Host == h.Host.Name
	})
}

// isSilence reports whether a request failed without any reply from the host.
func isSilence(err error) bool {
	var netErr net.Error
	return errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, context.DeadlineExceeded) ||
		errors.As(err, &netErr) && netErr.Timeout()
}

func explainFailure(h inspectedHost, addressIsUp bool) health.Warning {
	host, err, daemon := h.Host, h.Err, daemonNames[h.Host.Role]
	switch {
	case isSilence(err) && h.Value.connected:
		return health.Newf(health.DaemonUnreachable, host.Name, "%s accepts connections, but does not respond", daemon).WithSubject(daemon).
			WithNextStep(fmt.Sprintf("Run `%[1]s status` on the host. If that hangs, check the host's load and disks, and restart %[1]s. Otherwise, look for an MTU mismatch on the way to the host.", daemon))
	case isSilence(err) && !addressIsUp: // The message is the same for both daemons, so that the report has it once.
		return health.Newf(health.HostUnreachable, host.Name, "no daemon at %s responds to this peer", health.Truncate(host.Address, maxTextBytes))
	case isSilence(err), errors.Is(err, syscall.ECONNREFUSED):
		return health.Newf(health.DaemonUnreachable, host.Name, "cannot reach %s: %s", daemon, health.Truncate(err.Error(), maxTextBytes)).WithSubject(daemon).
			WithNextStep(fmt.Sprintf("Run `%[1]s status` on the host. If it is stopped, run `systemctl start %[1]s`. If it is serving, open TCP port %d in the firewall.", daemon, host.Port))
	}
	return health.Newf(health.DoctorIncomplete, host.Name, "cannot check %s: %s", daemon, health.Truncate(err.Error(), maxTextBytes)).WithSubject(daemon)
}
