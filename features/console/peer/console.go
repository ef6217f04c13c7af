package peer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/controlplane/useraccess"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// server answers the console's requests.
type server struct {
	parts    *parts
	redactor liveRedactor
	// members is indexed by identityOf. A right that was taken away stays in effect here for up to its maxReuse.
	members memo[string, rights]
	// apiURLs returns the addresses of all peers.
	apiURLs func() []string
}

func newServer(sources Sources) *server {
	s := &server{parts: newParts(sources, func(s schedule) schedule { return s })}
	reuse := schedule{minReuse: 500 * time.Millisecond, maxReuse: 10 * time.Second, costFactor: 200, firstWait: 10 * time.Second}
	keyed(&s.members, reuse, func(ctx context.Context, identity string) (rights, error) {
		var u user.DefaultInfo
		if err := json.Unmarshal([]byte(identity), &u); err != nil {
			return rights{}, err
		}
		return sources.memberRights(ctx, &u)
	})
	return s
}

func (s *server) answer(ctx context.Context, q consoleapi.Query) (consoleapi.Answer, error) {
	caller, err := useraccess.Caller(ctx)
	if err != nil {
		return consoleapi.Answer{}, err
	}
	if err := q.Validate(); err != nil {
		return consoleapi.Answer{}, hostapi.WithStatus(http.StatusBadRequest, err)
	}
	allowed, err := s.rightsOf(ctx, caller)
	if err != nil {
		return consoleapi.Answer{}, fmt.Errorf("check your rights: %w", err)
	}
	status := s.parts.status.get(ctx, none{})
	if status.err != nil {
		return consoleapi.Answer{}, fmt.Errorf("read the peer's status: %w", status.err)
	}
	b := &builder{parts: s.parts, rights: allowed, limits: consoleLimits, user: caller, query: q, state: status.value}
	b.page.User = caller.GetName()
	page := b.build(ctx, b.viewSections()...)
	if allowed.site {
		s.redactor.apply(ctx, &page)
	} else {
		// A team member gets only text that they may read anyway. Redaction would let them test guesses at the Secrets
		// of others, by writing them into an Event.
		scrub(&page, func(_ textKind, text string) string { return text })
	}
	if page.Version = versionOf(page); page.Version == q.Known {
		page = consoleapi.Page{Version: page.Version, Time: page.Time, Unchanged: true}
	}
	return consoleapi.Answer{Page: page, Ready: isCurrent(status.value), Servers: s.apiURLs()}, nil
}

func (s *server) rightsOf(ctx context.Context, caller user.Info) (rights, error) {
	if site, _ := s.parts.maySeeSite(ctx, caller); site { // An error also denies a real request.
		return rights{site: true}, nil
	}
	identity, err := identityOf(caller)
	if err != nil {
		return rights{}, err
	}
	member := s.members.get(ctx, identity)
	return member.value, member.err
}
