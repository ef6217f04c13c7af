package fairness

import (
	"net/http"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
)

// joinUserAgent belongs to `noded join`, which reads a Lease as the node while it waits for a dead node's name.
const joinUserAgent = "noded-join"

// ObserveHeartbeats passes the node's name to observe as soon as next has authenticated a heartbeat. That is before
// priority and fairness, authorization, admission or the store can delay or reject the request.
func ObserveHeartbeats(next authenticator.Request, observe func(node string)) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		response, ok, err := next.AuthenticateRequest(r)
		if ok && err == nil && isHeartbeat(r) && slices.Contains(response.User.GetGroups(), user.NodesGroup) {
			if node, isNode := strings.CutPrefix(response.User.GetName(), "system:node:"); isNode {
				observe(node)
			}
		}
		return response, ok, err
	})
}

// isHeartbeat accepts a Lease renewal and the requests that must succeed before one: the node's registration and the read
// of its Lease. Other requests do not count, because the fencing agent has the same certificate and runs without noded.
func isHeartbeat(r *http.Request) bool {
	info, ok := request.RequestInfoFrom(r.Context())
	return ok && (info.Resource == "leases" && info.Namespace == corev1.NamespaceNodeLease || info.Resource == "nodes" && info.Verb == "create") &&
		r.UserAgent() != joinUserAgent
}
