package apiserver

import (
	"context"

	"k8s.io/apiserver/pkg/authorization/authorizer"
)

// Allows reports whether the server would authorize a request. It is much cheaper than a SubjectAccessReview.
func (s *Server) Allows(ctx context.Context, request authorizer.Attributes) (bool, error) {
	decision, _, err := s.front.GenericAPIServer.Authorizer.Authorize(ctx, request)
	if decision == authorizer.DecisionAllow { // As for a real request, an error of another authorizer does not matter then.
		return true, nil
	}
	return false, err
}
