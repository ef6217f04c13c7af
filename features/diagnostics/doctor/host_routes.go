package doctor

import "github.com/tripod-cluster/tripod/internal/hostapi"

// The routes that the coordinating peer calls on the other hosts.
var (
	// InspectPeerRoute and InspectNodeRoute run the checks that need no other host.
	InspectPeerRoute = hostapi.Define[hostapi.None, Inspection](hostapi.Spec{Path: "/tripod/v1/doctor", Listener: hostapi.PeerAPI, Caller: hostapi.Peers})
	InspectNodeRoute = hostapi.Define[hostapi.None, Inspection](nodeSpec("inspect"))
	// StartRoute attaches a probe endpoint to a node's pod network, ProbeRoute uses it, and FinishRoute removes it.
	StartRoute  = hostapi.Define[Session, Endpoint](nodeSpec("start"))
	ProbeRoute  = hostapi.Define[ProbeRequest, ProbeResponse](nodeSpec("probe"))
	FinishRoute = hostapi.Define[Session, FinishResponse](nodeSpec("finish"))
)

func nodeSpec(step string) hostapi.Spec {
	return hostapi.Spec{
		Method: "POST", Path: "/operations/doctor/" + step, Listener: hostapi.KubeletAPI, Caller: hostapi.Peers,
		MaxRequestBytes: 1 << 20, Errors: hostapi.TextConflict,
	}
}
