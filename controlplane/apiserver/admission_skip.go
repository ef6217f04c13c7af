package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
)

// This file is the server's side of internal/kube/admissionskip. withAdmissionSkip authorizes and audits a request's
// header, and skippableAdmission makes the plugins obey it.

// admissionSkipAnnotation lists the plugins that a request has asked to skip.
const admissionSkipAnnotation = "tripod.dev/skip-admission"

type admissionSkipKey struct{}

// withAdmissionSkip refuses the header unless the request's user may do everything in the cluster. It must follow impersonation.
func withAdmissionSkip(next http.Handler, access authorizer.UnconditionalAuthorizer, serializer runtime.NegotiatedSerializer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		names := r.Header.Values(admissionskip.Header)
		if len(names) == 0 {
			next.ServeHTTP(w, r)
			return
		}
		if err := checkAdmissionSkip(r.Context(), access, names); err != nil {
			responsewriters.ErrorNegotiated(err, serializer, schema.GroupVersion{Version: "v1"}, w, r)
			return
		}
		audit.AddAuditAnnotation(r.Context(), admissionSkipAnnotation, strings.Join(names, ","))
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), admissionSkipKey{}, names)))
	})
}

func checkAdmissionSkip(ctx context.Context, access authorizer.UnconditionalAuthorizer, names []string) error {
	refusal := apierrors.NewForbidden(schema.GroupResource{}, "",
		fmt.Errorf("only a cluster administrator who is not a ServiceAccount may send the header %s", admissionskip.Header))
	// The role edit can impersonate the ServiceAccounts of its namespace.
	user, found := request.UserFrom(ctx)
	if !found || strings.HasPrefix(user.GetName(), serviceaccount.ServiceAccountUsernamePrefix) {
		return refusal
	}
	allowed, err := mayDoEverything(ctx, access, user)
	if err != nil {
		return err
	}
	if !allowed {
		return refusal
	}
	for _, name := range names {
		if !slices.Contains(admissionskip.Plugins, admissionskip.Plugin(name)) {
			return apierrors.NewBadRequest(fmt.Sprintf("the header %s has the value %q: use one of %v", admissionskip.Header, name, admissionskip.Plugins))
		}
	}
	return nil
}

// skippableAdmission is an admission.DecoratorFunc.
func skippableAdmission(plugin admission.Interface, name string) admission.Interface {
	if !slices.Contains(admissionskip.Plugins, admissionskip.Plugin(name)) {
		return plugin
	}
	return skippable{Interface: plugin, name: admissionskip.Plugin(name)}
}

type skippable struct {
	admission.Interface
	name admissionskip.Plugin
}

func (s skippable) Admit(ctx context.Context, a admission.Attributes, o admission.ObjectInterfaces) error {
	if plugin, mutates := s.Interface.(admission.MutationInterface); mutates && !s.isSkipped(ctx, a) {
		return plugin.Admit(ctx, a, o)
	}
	return nil
}

func (s skippable) Validate(ctx context.Context, a admission.Attributes, o admission.ObjectInterfaces) error {
	if plugin, validates := s.Interface.(admission.ValidationInterface); validates && !s.isSkipped(ctx, a) {
		return plugin.Validate(ctx, a, o)
	}
	return nil
}

func (s skippable) isSkipped(ctx context.Context, a admission.Attributes) bool {
	if s.name == admissionskip.LimitRanger && keepsSizeOfPendingClaim(a) {
		return true
	}
	names, _ := ctx.Value(admissionSkipKey{}).([]string)
	return slices.Contains(names, string(s.name)) && (s.name != admissionskip.ServiceAccount || a.IsDryRun())
}

// keepsSizeOfPendingClaim recognizes the updates that bind a PVC. LimitRanger checks the size again in each update, so a
// PVC that has skipped it would never get its volume.
func keepsSizeOfPendingClaim(a admission.Attributes) bool {
	old, wasClaim := a.GetOldObject().(*core.PersistentVolumeClaim)
	claim, isClaim := a.GetObject().(*core.PersistentVolumeClaim)
	return wasClaim && isClaim && old.Status.Phase == core.ClaimPending && equality.Semantic.DeepEqual(old.Spec.Resources, claim.Spec.Resources)
}
