package remote

import (
	"context"

	"github.com/tripod-cluster/tripod/api/peer"
)

// FilteredWhy returns the function that explains an object to a member of its namespace. The caller must check that the
// user may get the object.
func (s Server) FilteredWhy() func(context.Context, peer.WhyQuery) (peer.Why, error) {
	return limitPerNamespace(limit(4, s.filteredWhy))
}

// Limit allows n calls at a time and starts n per second, as the routes do. It refuses further calls with status 429.
func Limit[Request, Response any](n int, serve func(context.Context, Request) (Response, error)) func(context.Context, Request) (Response, error) {
	return limit(n, serve)
}

// OmitApplicationError drops from a warning's message what no redactor could recognize as secret.
func OmitApplicationError(message string) string { return omitApplicationError(message) }
