package remote

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/useraccess"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

type whyFunc = func(context.Context, peer.WhyQuery) (peer.Why, error)

// requireObjectAccess calls next only if the user may get the object. It does not look the object up, so a refusal
// does not reveal whether the object exists.
func (s Server) requireObjectAccess(next whyFunc) whyFunc {
	return func(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
		if err := s.authorize(ctx, q); err != nil {
			return peer.Why{}, err
		}
		return next(ctx, q)
	}
}

func (s Server) authorize(ctx context.Context, q peer.WhyQuery) error {
	caller, err := useraccess.Caller(ctx)
	if err != nil {
		return err
	}
	if len(validation.IsDNS1123Subdomain(q.Name)) > 0 {
		return hostapi.WithStatus(http.StatusBadRequest, fmt.Errorf("%q is not a valid object name", q.Name))
	}
	group, resource := namespacedResource(q.Kind)
	if resource == "" {
		return forbidden("you can ask only about a deployment, statefulset, job, pvc, service or pod")
	}
	if len(validation.IsDNS1123Label(q.Namespace)) > 0 {
		return hostapi.WithStatus(http.StatusBadRequest, fmt.Errorf("%q is not a valid namespace", q.Namespace))
	}
	allowed, err := s.reviewAccess(ctx, caller, &authorizationv1.ResourceAttributes{
		Verb: "get", Group: group, Version: "v1", Resource: resource, Namespace: q.Namespace, Name: q.Name,
	})
	if err != nil {
		return fmt.Errorf("check access: %w", err)
	}
	if !allowed {
		return forbidden(fmt.Sprintf("user %q cannot get %s in the namespace %q", caller.GetName(), resource, q.Namespace))
	}
	return nil
}

func (s Server) reviewAccess(ctx context.Context, caller user.Info, object *authorizationv1.ResourceAttributes) (bool, error) {
	client, err := s.Client()
	if err != nil {
		return false, err
	}
	return useraccess.Review(ctx, client, caller, object)
}

func forbidden(reason string) error {
	return useraccess.Forbidden(reason)
}

// namespacedResource returns an empty resource for a kind that is unknown or cluster-scoped.
func namespacedResource(kind string) (group, resource string) {
	switch strings.ToLower(kind) {
	case "pod", "pods", "po":
		return "", "pods"
	case "service", "services", "svc":
		return "", "services"
	case "persistentvolumeclaim", "persistentvolumeclaims", "pvc":
		return "", "persistentvolumeclaims"
	case "deployment", "deployments", "deploy":
		return "apps", "deployments"
	case "statefulset", "statefulsets", "sts":
		return "apps", "statefulsets"
	case "job", "jobs":
		return "batch", "jobs"
	}
	return "", ""
}
