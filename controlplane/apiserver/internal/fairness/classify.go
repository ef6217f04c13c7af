// Package fairness subjects the in-process scheduler and controllers to API Priority and Fairness.
//
// Their users are exempt, either as system:masters or through the FlowSchema tripod-exempt, and without hardening they
// share the API server's own user. Their clients therefore mark each request, and a marked request is classified under
// another identity. Authorization, admission and the audit log still see the real user.
//
// Unmarked loopback requests stay exempt. The API server makes them while it serves other requests, so queuing them could
// deadlock.
//
// The package also delays or rejects the routine requests of nodes while the CPUs are busy; see ThrottleNodes.
package fairness

import (
	"context"
	"net/http"
	"slices"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/util/flowcontrol"
	"k8s.io/apiserver/pkg/util/flowcontrol/fairqueuing"
	"k8s.io/apiserver/pkg/util/flowcontrol/request"
)

// Level is the name of a priority level and of the FlowSchema that selects it.
type Level string

// The scheduler has a level of its own, so that bindings never wait behind the controllers' writes.
const (
	Scheduler   Level = "tripod-scheduler"
	Controllers Level = "tripod-controllers"
	failover    Level = "tripod-failover"
)

// failoverAgents are the controllers that route around a failed host. They have a level of their own, because the other
// controllers can fill all their seats with requests that wait for a webhook on that host.
var failoverAgents = []string{"controld/nodelifecycle", "controld/endpointslice", "controld/attachdetach"}

// group returns the group that the level's FlowSchema matches.
func (l Level) group() string { return "system:tripod:flow:" + string(l) }

const levelHeader = "Tripod-Priority-Level"

// Mark returns a transport that marks its requests for this level.
func (l Level) Mark(next http.RoundTripper) http.RoundTripper { return markingTransport{next, l} }

type markingTransport struct {
	next  http.RoundTripper
	level Level
}

func (t markingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = utilnet.CloneRequest(r)
	r.Header.Set(levelHeader, string(t.level))
	return t.next.RoundTrip(r)
}

func (t markingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

type identityKey struct{}

// Filter passes the mark of a request to the Classifier. It belongs in front of the handler chain.
func Filter(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if level := Level(r.Header.Get(levelHeader)); level != "" {
			if slices.Contains(failoverAgents, r.UserAgent()) {
				level = failover
			}
			// Each controller has its own user agent, and so its own flow.
			identity := &user.DefaultInfo{Name: r.UserAgent(), Groups: []string{level.group(), user.AllAuthenticated}}
			r = r.WithContext(context.WithValue(r.Context(), identityKey{}, identity))
		}
		next.ServeHTTP(w, r)
	})
}

// Classifier wraps upstream's flow control and classifies marked requests by their mark.
type Classifier struct {
	flowcontrol.Interface
	// ControllerGroup is the controllers' group in a hardened cluster. Only its members and the API server's own user can
	// mark requests.
	ControllerGroup string
}

// Handle implements flowcontrol.Interface. Watches stay exempt, because a cache that is being filled would hold its
// seats for a long time.
func (c Classifier) Handle(ctx context.Context, digest flowcontrol.RequestDigest,
	classified func(*flowcontrolv1.FlowSchema, *flowcontrolv1.PriorityLevelConfiguration, string),
	estimate func() request.WorkEstimate, queued fairqueuing.QueueNoteFn, execute func(),
) {
	if identity, marked := ctx.Value(identityKey{}).(user.Info); marked && digest.RequestInfo.Verb != "watch" &&
		(digest.User.GetName() == user.APIServerUser || slices.Contains(digest.User.GetGroups(), c.ControllerGroup)) {
		digest.User = identity
	}
	c.Interface.Handle(ctx, digest, classified, estimate, queued, execute)
}
