package apiserver

import (
	"context"
	"net/http"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/directwrite"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/fairness"
)

// directAPI serves the writes that skip the handler chain. See docs/decisions/0048-node-sessions.md.
type directAPI struct {
	settings      *settings
	front         *genericapiserver.Config
	authenticator authenticator.Request
	writer        *directwrite.Writer
	admitEvent    func(ctx context.Context, client string) bool
}

// newDirectAPI must be called after the server chain has been created.
func (s *Server) newDirectAPI(front *genericapiserver.Config, authenticate authenticator.Request) (*directAPI, error) {
	writer, err := directwrite.New(s.generic, sharedStorage{&s.resources}, s.options.EventTTL)
	return &directAPI{settings: s.settings, front: front, authenticator: authenticate, writer: writer, admitEvent: fairness.NewEventThrottle()}, err
}

// NodeSessions returns the API for the sessions of controld's node feed.
func (s *Server) NodeSessions() nodefeed.API { return s.direct }

// sessionUser authenticates a session again. It returns nil unless the result is the user who opened the session.
func (a *directAPI) sessionUser(session *http.Request) user.Info {
	opener, known := request.UserFrom(session.Context())
	response, ok, err := a.authenticator.AuthenticateRequest(session)
	if !known || !ok || err != nil || response.User.GetName() != opener.GetName() {
		return nil
	}
	return response.User
}

// Allows implements nodefeed.API.
func (a *directAPI) Allows(session *http.Request) bool {
	u := a.sessionUser(session)
	if u == nil {
		return false
	}
	attributes := authorizer.AttributesRecord{User: u, Verb: "get", Path: session.URL.Path}
	decision, _, _ := a.front.Authorization.Authorizer.Authorize(session.Context(), attributes) // The node's next request reports the reason.
	return decision == authorizer.DecisionAllow
}

// Write implements nodefeed.API.
func (a *directAPI) Write(ctx context.Context, session *http.Request, w nodefeed.Write, awaitBatch func()) nodefeed.WriteResult {
	u := a.sessionUser(session)
	if u == nil {
		return nodefeed.WriteResult{}
	}
	if observe := a.settings.ObserveHeartbeat; observe != nil && w.Kind == nodefeed.UpdateLease {
		observe(strings.TrimPrefix(u.GetName(), "system:node:")) // Only nodes have sessions.
	}
	if w.Kind == nodefeed.CreateEvent && !a.admitEvent(ctx, u.GetName()) {
		return directwrite.Failure(apierrors.NewTooManyRequests("this peer's CPUs are busy; try again", 1))
	}
	awaitBatch()
	return a.store(ctx, u, session.UserAgent(), w)
}

func (a *directAPI) store(ctx context.Context, u user.Info, userAgent string, w nodefeed.Write) nodefeed.WriteResult {
	growStack(0)
	began := time.Now()
	result := a.writer.Write(ctx, u, userAgent, w)
	if observe := a.settings.ObserveLatency; observe != nil && !result.Declined() {
		observe(time.Since(began).Seconds())
	}
	return result
}

// wrapLoopback gives the Events of the scheduler and the controllers the same path.
func (a *directAPI) wrapLoopback(next http.RoundTripper) http.RoundTripper {
	return nodefeed.WriteTransport{Next: next, Send: func(r *http.Request, w nodefeed.Write) (nodefeed.WriteResult, error) {
		if w.Kind == nodefeed.CreateEvent {
			// The authenticator removes the token, which a declined request still needs.
			if response, ok, err := a.authenticator.AuthenticateRequest(r.Clone(r.Context())); ok && err == nil {
				return a.store(r.Context(), response.User, r.UserAgent(), w), nil
			}
		}
		return nodefeed.WriteResult{}, nil
	}}
}
