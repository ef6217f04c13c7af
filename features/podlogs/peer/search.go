package peer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/controlplane/useraccess"
	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// auditAnnotation names what was searched, because a search of the audit log does not show a request's query.
const auditAnnotation = "tripod.dev/logs-of"

// serveSearch is an ordinary request, so the API server ends it after a minute, or when its certificate is revoked.
func (s *server) serveSearch(w http.ResponseWriter, r *http.Request) {
	ctx, route := r.Context(), podlogsapi.SearchRoute
	q, err := route.Decode(r)
	if err != nil {
		route.Errors.Write(w, err)
		return
	}
	caller, err := useraccess.Caller(ctx)
	if err != nil {
		route.Errors.Write(w, err)
		return
	}
	current, err := s.authorize(ctx, caller, q)
	if err != nil {
		route.Errors.Write(w, err)
		return
	}
	ticket, now := "", time.Now()
	switch {
	case r.URL.Path == podlogsapi.SearchRoute.Path:
		ticket = s.tickets.Issue(caller.GetName(), string(current.uid), q, now)
	case s.tickets.Accepts(caller.GetName(), string(current.uid), q, now):
		q.Since = max(q.Since, now.Add(-podlogsapi.FollowWindow).UnixNano())
	default:
		route.Errors.Write(w, hostapi.WithStatus(http.StatusPreconditionRequired, errors.New("the poll has no current ticket: get one from "+route.Path)))
		return
	}
	// A waiting request would occupy a seat of priority and fairness.
	if !s.slots.TryAcquire(q.Namespace) {
		route.Errors.Write(w, hostapi.WithStatus(http.StatusTooManyRequests, errors.New("the peer is busy with other searches: try again shortly")))
		return
	}
	defer s.slots.Release(q.Namespace)
	hosts, unknown, err := s.selectNodes(q.Nodes)
	if err != nil {
		route.Errors.Write(w, err)
		return
	}
	m := &merge{server: s, query: q, namespace: current, page: podlogs.NewPage(q), summary: podlogsapi.Summary{Began: time.Now().UTC(), Missing: unknown, Ticket: ticket}}
	m.askAll(ctx, hosts)
	records := m.page.Finish(&m.summary)
	w.Header().Set("Content-Type", "application/x-ndjson")
	_ = podlogsapi.WriteAnswer(w, records, m.summary) // The client reports an answer that ends early.
}

// authorize returns the namespace whose logs the user may read. A refusal does not reveal what exists.
func (s *server) authorize(ctx context.Context, caller user.Info, q podlogsapi.Query) (namespace, error) {
	if err := q.Validate(); err != nil {
		return namespace{}, hostapi.WithStatus(http.StatusBadRequest, err)
	}
	audit.AddAuditAnnotation(ctx, auditAnnotation, path.Join(q.Namespace, q.Kind, q.Name))
	client, err := s.client()
	if err != nil {
		return namespace{}, err
	}
	// Without a name, the review fails for a role that lists resourceNames.
	right := &authorizationv1.ResourceAttributes{Verb: "get", Version: "v1", Resource: "pods", Subresource: "log", Namespace: q.Namespace}
	what := "all pods"
	if q.Kind == "pod" {
		right.Name, what = q.Name, fmt.Sprintf("the pod %q", q.Name)
	}
	allowed, err := useraccess.Review(ctx, client, caller, right)
	if err != nil {
		return namespace{}, fmt.Errorf("check access: %w", err)
	}
	if !allowed {
		return namespace{}, useraccess.Forbidden(fmt.Sprintf("user %q cannot get pods/log of %s in the namespace %q", caller.GetName(), what, q.Namespace))
	}
	current, err := s.currentNamespace(ctx, client, q.Namespace)
	if apierrors.IsNotFound(err) {
		return namespace{}, hostapi.WithStatus(http.StatusNotFound, fmt.Errorf("the namespace %q does not exist; the logs of a deleted one are only for root, in /var/log/pods-ended on the nodes", q.Namespace))
	}
	return current, err
}
