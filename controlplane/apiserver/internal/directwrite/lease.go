package directwrite

import (
	"context"
	"net/http"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kubernetes/pkg/apis/coordination"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

var (
	leaseKind     = coordinationv1.SchemeGroupVersion.WithKind("Lease")
	leaseResource = coordinationv1.SchemeGroupVersion.WithResource("leases")
)

// decodeRenewal accepts the update of an existing Lease without managed fields, for which the API server tracks none.
func (w *Writer) decodeRenewal(write nodefeed.Write, u user.Info) (operation, bool) {
	lease, ok := decodeObject[*coordination.Lease](write, leaseKind)
	if !ok || len(lease.ManagedFields) > 0 || len(lease.OwnerReferences) > 1 {
		return operation{}, false
	}
	return operation{method: http.MethodPut, verb: "update", resource: leaseResource, name: lease.Name, status: http.StatusOK,
		store: func(ctx context.Context) (runtime.Object, error) { return w.renew(ctx, u, lease) }}, true
}

func (w *Writer) renew(ctx context.Context, u user.Info, lease *coordination.Lease) (runtime.Object, error) {
	options := &metav1.UpdateOptions{TypeMeta: optionsType("UpdateOptions")}
	attributes := func(updated, old runtime.Object) admission.Attributes {
		return admission.NewAttributesRecord(updated, old, leaseKind, lease.Namespace, lease.Name, leaseResource, "", admission.Update, options, false, u)
	}
	update := rest.DefaultUpdatedObjectInfo(lease, func(ctx context.Context, updated, old runtime.Object) (runtime.Object, error) {
		if current := old.(*coordination.Lease); current.UID == "" || len(current.ManagedFields) > 0 {
			return nil, errDeclined
		}
		return updated, w.mutate(ctx, attributes(updated, old), &updated.(*coordination.Lease).ObjectMeta)
	})
	declineCreation := func(context.Context, runtime.Object) error { return errDeclined }
	validate := rest.AdmissionToValidateObjectUpdateFunc(w.server.AdmissionControl, attributes(nil, nil), w.objects)
	stored, _, err := w.leases.Update(ctx, lease.Name, update, declineCreation, validate, false, options)
	return stored, err
}
