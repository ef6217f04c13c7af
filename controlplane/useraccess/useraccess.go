// Package useraccess authorizes a request to a route that all authenticated users reach, by a right on an object.
package useraccess

import (
	"context"
	"errors"
	"net/http"
	"slices"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Caller returns the user of a request. It refuses nodes, because the node authorizer would allow them their own pods.
func Caller(ctx context.Context) (user.Info, error) {
	caller, ok := request.UserFrom(ctx)
	if !ok || caller.GetName() == user.Anonymous || slices.Contains(caller.GetGroups(), user.NodesGroup) {
		return nil, Forbidden("this route is not for nodes or anonymous users")
	}
	return caller, nil
}

// Review asks the API server's authorizer whether the user has a right.
func Review(ctx context.Context, client kubernetes.Interface, caller user.Info, object *authorizationv1.ResourceAttributes) (bool, error) {
	spec := authorizationv1.SubjectAccessReviewSpec{
		User: caller.GetName(), UID: caller.GetUID(), Groups: caller.GetGroups(),
		Extra: map[string]authorizationv1.ExtraValue{}, ResourceAttributes: object,
	}
	for key, values := range caller.GetExtra() {
		spec.Extra[key] = values
	}
	review, err := client.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
	if err != nil {
		return false, err
	}
	return review.Status.Allowed, nil
}

// Forbidden returns an error with status 403.
func Forbidden(reason string) error {
	return hostapi.WithStatus(http.StatusForbidden, errors.New("forbidden: "+reason))
}
