package apiserver

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/kubernetes/pkg/apis/core"
	podsecurityv1 "k8s.io/pod-security-admission/admission/api/v1"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
)

// This file reserves for cluster administrators the fields that reach beyond a namespace, because RBAC cannot tell one
// field from another.

// privilegeValidator is a validating admission plugin. It also checks subresources, because those of a Namespace can
// change its labels.
type privilegeValidator struct {
	access authorizer.UnconditionalAuthorizer
	// podSecurity has no default level if that plugin is disabled.
	podSecurity podsecurityv1.PodSecurityConfiguration
}

// Handles implements admission.Interface.
func (privilegeValidator) Handles(operation admission.Operation) bool {
	return operation == admission.Create || operation == admission.Update
}

// Validate implements admission.ValidationInterface.
func (v privilegeValidator) Validate(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	var refusal error
	switch object := a.GetObject().(type) {
	case *core.Namespace:
		old, _ := a.GetOldObject().(*core.Namespace)
		refusal = v.checkPodSecurityLabels(object, old)
	case *core.Service:
		old, _ := a.GetOldObject().(*core.Service)
		refusal = checkExternalIPs(object, old)
	}
	if refusal == nil {
		return nil
	}
	if allowed, err := mayDoEverything(ctx, v.access, a.GetUserInfo()); allowed || err != nil {
		return err
	}
	return admission.NewForbidden(a, refusal)
}

// checkPodSecurityLabels returns an error if the namespace gets a weaker policy than both the default and its previous one.
// old is nil for a new namespace.
func (v privilegeValidator) checkPodSecurityLabels(namespace, old *core.Namespace) error {
	policy, standard := podsecurity.Enforced(v.podSecurity, namespace.Labels), podsecurity.Enforced(v.podSecurity, nil)
	if !podsecurity.IsWeaker(policy, standard) || old != nil && !podsecurity.IsWeaker(policy, podsecurity.Enforced(v.podSecurity, old.Labels)) {
		return nil
	}
	return fmt.Errorf("only a cluster administrator may give a namespace the Pod Security policy %q, which allows more than the default %q: "+
		"remove the labels %s and %[3]s-version, or ask an administrator to set them", policy.String(), standard.String(), podsecurity.EnforceLabel)
}

// checkExternalIPs returns an error if the Service takes traffic for an external address and port that it did not have.
// Every node redirects that traffic, whoever owns the address (CVE-2020-8554). old is nil for a new Service.
//
//nolint:staticcheck // The field is deprecated, but still takes effect.
func checkExternalIPs(service, old *core.Service) error {
	if old == nil {
		old = &core.Service{}
	}
	addsPort := slices.ContainsFunc(service.Spec.Ports, func(p core.ServicePort) bool {
		return !slices.ContainsFunc(old.Spec.Ports, func(q core.ServicePort) bool { return p.Port == q.Port && p.Protocol == q.Protocol })
	})
	for _, address := range service.Spec.ExternalIPs {
		if addsPort || !slices.Contains(old.Spec.ExternalIPs, address) {
			return fmt.Errorf("only a cluster administrator may add an address or a port to a Service with externalIPs, because it would receive "+
				"the cluster's traffic to %s: use type LoadBalancer instead, or ask an administrator to apply this Service", address)
		}
	}
	return nil
}

// mayDoEverything reports whether a user is a cluster administrator. A RoleBinding to cluster-admin is not enough.
func mayDoEverything(ctx context.Context, access authorizer.UnconditionalAuthorizer, who user.Info) (bool, error) {
	everything := authorizer.AttributesRecord{User: who, ResourceRequest: true, Verb: "*", APIGroup: "*", APIVersion: "*", Resource: "*"}
	decision, _, err := access.Authorize(ctx, everything)
	if decision != authorizer.DecisionAllow && err != nil {
		return false, apierrors.NewInternalError(err)
	}
	return decision == authorizer.DecisionAllow, nil
}
