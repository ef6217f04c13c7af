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

// OmitApplicationError drops from a warning's message what no redactor could recognize as secret.
func OmitApplicationError(message string) string { return omitApplicationError(message) }
