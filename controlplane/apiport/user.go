package apiport

import (
	"errors"
	"fmt"
	"net/http"

	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// NodeName returns the name of the node that a request is authenticated as, or an error if the user is not a node.
func NodeName(r *http.Request) (string, error) {
	u, ok := request.UserFrom(r.Context())
	if !ok {
		return "", errors.New("the request has no user")
	}
	node, ok := hostapi.NodeName(u.GetName(), u.GetGroups())
	if !ok {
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
