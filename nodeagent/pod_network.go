package nodeagent

import (
	"log/slog"
	"net/netip"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// podNetwork provides the network settings of pods: the state of the CNI, host IPs, DNS and /etc/hosts.
type podNetwork struct {
	cni           Network // may be nil
	nodeIPs       []netip.Addr
	clusterDNS    []string
	clusterDomain string
	resolvConf    string
	podDir        func(types.UID) string
	log           *slog.Logger
}

func (pn *podNetwork) ready() error {
	if pn.cni == nil {
		return nil
	}
	return pn.cni.Ready()
}

func (pn *podNetwork) hostIPs() []string {
	out := make([]string, len(pn.nodeIPs))
	for i, ip := range pn.nodeIPs {
		out[i] = ip.String()
	}
	return out
}

// reservePodIPs prevents new sandboxes from getting the last known IPs of the given pods. An empty list releases the
// reservation.
func (pn *podNetwork) reservePodIPs(checkpointed []*v1.Pod) {
	var addrs []string
	for _, p := range checkpointed {
		for _, ip := range p.Status.PodIPs {
			if !p.Spec.HostNetwork {
				addrs = append(addrs, ip.IP)
			}
		}
	}
	if pn.cni == nil {
		return
	}
	if err := pn.cni.Withhold(addrs); err != nil {
		pn.log.Warn("cannot reserve previous pod IPs; a pod that starts while the control plane is unreachable may get another pod's IP", "err", err)
	}
}
