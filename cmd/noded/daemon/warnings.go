package daemon

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
)

// mergeWarnings orders the warnings for `systemctl status`, which shows only the first. A site power-off explains why
// components fail, and the features' other warnings must not hide such a failure.
func mergeWarnings(components, features []health.Warning) []health.Warning {
	var first, last []health.Warning
	for _, w := range features {
		if w.Code == health.SitePoweringOff {
			first = append(first, w)
		} else {
			last = append(last, w)
		}
	}
	return slices.Concat(first, components, last)
}

// runtimeWarnings evaluates the fields that come from containerd.
func (s Status) runtimeWarnings() []health.Warning {
	return slices.Concat(
		health.FromMessages(health.ContainerRuntimeFailing, s.Node, s.RuntimeProblem),
		health.FromMessages(health.PodSandboxUnavailable, s.Node, s.Sandbox),
		health.FromMessages(health.PodSandboxesFailing, s.Node, s.SandboxFailures),
	)
}

// componentWarnings evaluates the fields that statusCollector sets. Likely causes come before their consequences.
func (s Status) componentWarnings(now time.Time) []health.Warning {
	var w []health.Warning
	add := func(code health.Code, messages ...string) {
		w = append(w, health.FromMessages(code, s.Node, messages...)...)
	}
	if s.FrozenPods > 0 {
		add(health.PodsFrozen, fmt.Sprintf("fencing has frozen %d of the node's pods: its lease has expired, because it reaches neither the control plane nor enough witnesses", s.FrozenPods))
	}
	add(health.NodeSyncStuck, s.SyncLoop)
	add(health.NodeHeartbeatFailing, s.Heartbeat)
	add(health.PodNetworkFailing, s.Network)
	add(health.ServiceRulesFailing, s.Proxy)
	add(health.ClusterDNSFailing, s.DNS)
	add(health.LoadBalancerAnnouncementFailing, s.Balancing)
	add(health.BGPFailing, s.Routing)
	add(health.NetworkPoliciesFailing, s.Policies.Problem)
	add(health.NodeSupplyFailing, s.Supply)
	if s.Absent != "" {
		add(health.NodeNotRegistered, "the node is not registered: "+s.Absent)
	}
	if s.Configuration != "" {
		add(health.NodeConfigInvalid, "noded is running, but its next start will fail, also after a reboot: "+s.Configuration)
	}
	if s.Doubts != "" {
		add(health.NodeConfigUnsupported, "noded.yaml has settings that this node cannot apply: "+s.Doubts)
	}
	if s.Alone > 0 {
		add(health.NodeOffline, fmt.Sprintf("no peer has answered since noded started: %d pods are running from the local checkpoint, without Service updates or new tokens", s.Alone))
	}
	add(health.FencingAgentFailing, s.Fencing...)
	for _, message := range s.Pressures {
		condition, _, _ := strings.Cut(message, ":")
		w = append(w, health.New(health.NodePressure, s.Node, message).WithSubject(condition))
	}
	add(health.StaticPodFailing, s.Static...)
	add(health.ImageArchiveInvalid, s.Archives...)
	add(health.HostNetworkConflict, s.Others...)
	for _, pool := range s.Pools {
		switch {
		case pool.Message != "":
			w = append(w, health.New(health.StoragePoolFailing, s.Node, pool.Message).WithSubject(pool.Name))
		case pool.Capacity == 0 && pool.Method == disks.Image: // It is only advice, because a node need not have volumes.
			w = append(w, health.Newf(health.HostSettingRisky, s.Node, "no PVC can be provisioned in pool %s, because all free space in %s is "+
				"reserved for the host: free space on that disk, lower evictionHard in /etc/noded/noded.yaml, or use another disk",
				pool.Name, pool.Where).WithSubject(pool.Name))
		}
	}
	add(health.VolumeMissing, s.Missing...)
	add(health.VolumeUnstageBlocked, s.Unstages...)
	if s.Running && s.Ready != "True" {
		add(health.NodeNotReady, "the node's Ready condition is "+s.Ready)
	}
	if s.Running && s.ServingCert.IsZero() {
		add(health.ServingCertificateInvalid, "the serving certificate has not been issued: kubectl logs and exec do not work yet; see `kubectl get csr`")
	}
	return append(w, s.CertificateProblems(now)...)
}

// warnings describes the peers' failed attempts to connect to a node. r may be nil.
func (r *Reachability) warnings(node string) []health.Warning {
	if r != nil && r.Reachable && len(r.FailedPeers) > 0 {
		return health.FromMessages(health.NodePartlyUnreachable, node, r.result().String())
	}
	return health.FromMessages(health.NodeUnreachable, node, r.Problem())
}

// CertificateProblems describes each node certificate that has expired at the local time now, with the next step.
func (s Status) CertificateProblems(now time.Time) []health.Warning {
	var out []health.Warning
	clock := fmt.Sprintf("if this host's clock is wrong (it says %s), set it: see `timedatectl`", FormatTime(now))
	if !s.ClientCert.IsZero() && now.After(s.ClientCert) {
		out = append(out, health.Newf(health.NodeCertificateExpired, s.Node, "the node's certificate expired on %s: run `noded join TOKEN@HOST` with a new token from `controld token --role node`; %s", FormatTime(s.ClientCert), clock))
	}
	if !s.ServingCert.IsZero() && now.After(s.ServingCert) {
		out = append(out, health.Newf(health.ServingCertificateInvalid, s.Node, "the serving certificate expired on %s: kubectl logs and exec do not work; noded requests a new one when it reaches the cluster; %s", FormatTime(s.ServingCert), clock))
	}
	return out
}
