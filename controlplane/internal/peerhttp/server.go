package peerhttp

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// ErrDrill rejects a request that is not allowed during a restore drill.
var ErrDrill = errors.New("this host is running a test restore (--alone), which allows no joins, upgrades or network changes")

// Reply writes v as JSON, or status 503 with the error if err is not nil.
func Reply(w http.ResponseWriter, v any, err error) {
	if err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	// Writing fails only if the client has disconnected.
	_ = json.NewEncoder(w).Encode(v)
}

// NodeName returns the name of the node that a request is authenticated as, or an error if the user is not a node.
func NodeName(r *http.Request) (string, error) {
	u, ok := request.UserFrom(r.Context())
	if !ok {
		return "", errors.New("the request has no user")
	}
	node, ok := strings.CutPrefix(u.GetName(), "system:node:")
	if !ok || node == "" || !slices.Contains(u.GetGroups(), user.NodesGroup) {
		return "", fmt.Errorf("this endpoint is only for nodes, and %s is not a node", u.GetName())
	}
	return node, nil
}

// UserName returns the name of the authenticated user of a request, or "".
func UserName(r *http.Request) string {
	if u, ok := request.UserFrom(r.Context()); ok {
		return u.GetName()
	}
	return ""
}
