package podlogs

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// MaxPodsPerRequest bounds IdentityRequest.Pods.
const MaxPodsPerRequest = 50

// ReasonUnidentified is the MissingNode.Reason of a node whose answer lacks only pods without an Identity.
const ReasonUnidentified = "it has left out a pod whose namespace no peer has confirmed; root can read that pod's logs on the node"

var (
	// NodeSearchRoute answers as podlogsapi.WriteAnswer does, with the records of Page.Candidates.
	NodeSearchRoute = hostapi.Define[NodeQuery, hostapi.Raw](hostapi.Spec{
		Method: "POST", Path: "/operations/pod-logs", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxRequestBytes: 16 << 10,
	})
	// IdentityRoute identifies pods of the calling node. The answer omits those that the peer cannot confirm.
	IdentityRoute = hostapi.Define[IdentityRequest, map[types.UID]Identity](hostapi.Spec{
		Method: "GET", Path: "/tripod/v1/pod-identities", Listener: hostapi.PeerAPI, Caller: hostapi.Nodes,
		NodeRole: "tripod:node-pod-identities", Timeout: 10 * time.Second,
	})
)

// NodeQuery is a search that a peer has authorized.
type NodeQuery struct {
	Query        podlogsapi.Query `json:"query"`
	NamespaceUID types.UID        `json:"namespaceUID"`
	// NamespaceCreated decides only whether the answer mentions a pod without an identity. It gives no access to logs.
	NamespaceCreated time.Time `json:"namespaceCreated,omitzero"`
	// Window has the times for which the peer's page still has room.
	Window Window `json:"window"`
}

// IdentityRequest names each pod as NAMESPACE/NAME/UID.
type IdentityRequest struct {
	Pods []string `query:"pod"`
}

// Identity says who may read a pod's logs, and which searches find them.
type Identity struct {
	NamespaceUID types.UID `json:"namespaceUID"`
	// Workloads names the pod's controller and that one's controller, such as replicaset/web-5d4 and deployment/web.
	Workloads []string `json:"workloads,omitempty"`
}
