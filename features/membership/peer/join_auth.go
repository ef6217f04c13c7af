package peer

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"regexp"
	"strings"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
)

var bootstrapBearer = regexp.MustCompile(`^(?i:bearer) ([a-z0-9]{6})\.([a-z0-9]{16})$`)

// peerTokenIDKey is the context key of the ID of a request's verified peer token. A user name or a group would not do,
// because a cluster-admin can impersonate them or get a certificate for them.
type peerTokenIDKey struct{}

// joinAuthenticator verifies the peer tokens of a hardened cluster, which the API server does not know. It must receive
// only requests for peer.JoinPath. Those without a valid token go to next unchanged.
type joinAuthenticator struct {
	tokens peerTokenStore
	client func() (kubernetes.Interface, error)
	// bearerFor returns a credential with which a request passes the API server's chain, and is audited, as the user.
	bearerFor func(user string) string
	next      http.Handler
}

func (a joinAuthenticator) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id, err := a.verifiedTokenID(r)
	if err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, errors.New("this peer cannot check the token now: see `controld status` there"))
		return
	}
	if id != "" {
		r = r.Clone(context.WithValue(r.Context(), peerTokenIDKey{}, id))
		maps.DeleteFunc(r.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Impersonate-") })
		r.Header.Set("Authorization", "Bearer "+a.bearerFor("system:bootstrap:"+id))
	}
	a.next.ServeHTTP(w, r)
}

// verifiedTokenID returns "" if the request has no valid peer token.
func (a joinAuthenticator) verifiedTokenID(r *http.Request) (string, error) {
	bearer := bootstrapBearer.FindStringSubmatch(r.Header.Get("Authorization"))
	if bearer == nil {
		return "", nil
	}
	if settings, err := a.tokens.store.Settings(); err != nil || !settings.Hardened() {
		return "", err
	}
	// Another peer may have created the token a moment ago.
	sync := readiness.StoreSync{ReadIndex: a.tokens.store.Records.ReadIndex}
	if err := sync.WaitUntilCurrent(r.Context()); err != nil {
		return "", err
	}
	client, err := a.client()
	if err != nil {
		return "", err
	}
	if valid, err := a.tokens.authenticate(r.Context(), client, bearer[1], bearer[2]); !valid {
		return "", err
	}
	return bearer[1], nil
}

// authorizeHardenedJoin returns the ID of the request's peer token, or the HTTP status and the reason of a refusal.
func authorizeHardenedJoin(r *http.Request) (tokenID string, code int, err error) {
	tokenID, ok := r.Context().Value(peerTokenIDKey{}).(string)
	if !ok {
		return "", http.StatusForbidden, errors.New("this cluster admits a peer only with a peer token that was created after it was hardened: run `controld token --role peer` on a peer")
	}
	return tokenID, 0, nil
}
