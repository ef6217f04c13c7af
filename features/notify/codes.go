package notify

import (
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// isHostDown reports whether a code says that a host, or one of its daemons, is gone.
func isHostDown(code health.Code) bool {
	return code == health.PeerUnreachable || code == health.NodeNotReady
}

// isWorkload reports whether a code says that an application does not work.
func isWorkload(code health.Code) bool {
	return code == health.WorkloadFailing || code == health.ApplicationFailing
}

// plannedDelay is how long a consequence waits while planned work runs.
func plannedDelay(w health.Warning) time.Duration {
	switch {
	case w.Code != health.CephUnhealthy:
		return 15 * time.Minute
	case strings.HasSuffix(w.Subject, "_FLAGS"): // They are set from the first host of an upgrade to the last.
		return 24 * time.Hour
	}
	return 2 * time.Hour // Ceph moves data during a change of its disks.
}

// consequences has the codes that a dead host or planned work can cause. Any other code is a problem of its own.
var consequences = []health.Code{
	health.PeerNotServing, health.PeerStarting, health.PeerLagging, health.PeerNotVoting, health.PeerDataOutdated, health.StatusIncomplete,
	health.NodeUnreachable, health.NodeCriticalProblem, health.NodeOffline, health.NodeHeartbeatFailing, health.PodsFrozen,
	health.PodNetworkFailing, health.NetworkPoliciesFailing, health.NodeSupplyFailing, health.BGPFailing, health.ServingCertificateInvalid,
	health.FencingDegraded, health.FencingAgentFailing, health.PowerControlFailing, health.TimeNotSynchronized,
	health.CephUnhealthy, health.CephHealthUnknown, health.CephClientProblem, health.VolumeUnprotected, health.BackupVolumeLeftOut,
	health.SupplyIncomplete, health.DNSSettingsNotApplied, health.SiteSettingsNotApplied, health.ApplicationFailing, health.WorkloadFailing,
}

// isConsequence also covers a node's warnings that occur during its start or a change.
func isConsequence(code health.Code) bool {
	return slices.Contains(consequences, code) || relayOf(code) == health.RelayIfLasting
}

func relayOf(code health.Code) health.Relay {
	definition, _ := health.Lookup(code)
	return definition.Relay
}

// settleTime is how long a warning must last before it is announced. disturbed is set while hosts fail, return or restart.
func settleTime(code health.Code, disturbed bool) time.Duration {
	switch code {
	case health.PeerNotServing:
		return 38 * time.Second // A daemon restarts in less.
	case health.NodeUnreachable, health.FencingDegraded, health.CephUnhealthy:
		return 48 * time.Second // These can precede NodeNotReady, which comes after 40 s.
	case health.PeerStarting, health.StatusIncomplete, health.CephHealthUnknown, health.NodeListFailed:
		return 5 * time.Minute
	case health.SitePoweringOff, health.SitePoweringOn:
		return maxPlannedOutage
	case health.CephUnavailable, health.LeaderTaskFailing:
		if disturbed { // Both are usual for a moment, but too grave to be left to the host's message.
			return 3 * time.Minute
		}
	}
	return 28 * time.Second
}

// words splits a message so that the names of hosts stay whole.
func words(message string) []string {
	return strings.FieldsFunc(message, func(r rune) bool { return strings.ContainsRune(" ,:;()\"", r) })
}

// keyOf identifies the problem that a warning describes.
func keyOf(w health.Warning) string {
	switch w.Code {
	case health.PeerUnreachable, health.NodeNotReady:
		return hostKey(w.Host)
	case health.LeaderTaskFailing, health.SnapshotsFailing: // They move with the leadership.
		w.Host = ""
	case health.VolumeFull: // It is the later stage of the same problem.
		w.Code = health.VolumeFillingUp
	}
	return string(w.Code) + "/" + w.Host + "/" + health.Truncate(w.Subject, maxNameBytes)
}

func hostKey(host string) string { return "host/" + host }

// blindSpots is what the checks could not see. The absence of a warning there is no end of its problem.
type blindSpots struct {
	everything, ceph bool
	hosts            map[string]bool
	// codes has the relayed codes of which the status lists only some warnings.
	codes map[health.Code]bool
}

func (b *blindSpots) add(w health.Warning) {
	if w.Host == "" && relayOf(w.Code) != health.RelayNever {
		b.codes[w.Code] = true
	}
	switch w.Code {
	case health.CephHealthUnknown, health.CephUnavailable:
		b.ceph = b.ceph || w.Code == health.CephHealthUnknown || w.Subject == ""
	case health.NodeListFailed:
		b.everything = true
	case health.StatusIncomplete, health.PeerStarting, health.PeerNotServing, health.NodeUnreachable:
		if w.Host == "" {
			b.everything = true
		} else {
			b.hosts[w.Host] = true
		}
	}
}

func (b *blindSpots) hide(w health.Warning) bool {
	return b.everything || b.hosts[w.Host] || b.codes[w.Code] ||
		b.ceph && w.Code != health.CephHealthUnknown && strings.HasPrefix(string(w.Code), "ceph-")
}
