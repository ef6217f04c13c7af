package splice

import (
	"context"
	"net/http"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Offer is the former name of Middleware.
//
// Deprecated: Use [Middleware].
func Offer(next http.Handler) http.Handler { return Middleware(next) }

// Take is the former name of SetItems.
//
// Deprecated: Use [SetItems].
func Take(ctx context.Context, resource schema.GroupResource, items Items) bool {
	return SetItems(ctx, resource, items)
}
