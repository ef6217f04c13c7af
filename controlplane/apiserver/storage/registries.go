package storage

import (
	"sync"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/printers"
	"k8s.io/kubernetes/pkg/printers/internalversion"
	printerstorage "k8s.io/kubernetes/pkg/printers/storage"
)

// Upstream's registries do not tell their storage how they change or print objects, so this file repeats that. Tests of
// package apiserver compare the responses with those of the registries.

// needsDecorator reports whether the registry would change an object of a decorated resource. It only fills in fields
// that older Kubernetes versions did not store.
func needsDecorator(o runtime.Object) bool {
	switch o := o.(type) {
	case *core.Service:
		if o.Spec.ClusterIP != "" && len(o.Spec.ClusterIPs) == 0 {
			return true
		}
		if o.Spec.Type == core.ServiceTypeExternalName {
			return o.Spec.InternalTrafficPolicy != nil
		}
		return len(o.Spec.IPFamilies) == 0
	case *core.PersistentVolumeClaim:
		return (o.Spec.DataSource == nil) != (o.Spec.DataSourceRef == nil)
	}
	return true
}

var builtInTables = sync.OnceValue(func() rest.TableConvertor {
	return printerstorage.TableConvertor{TableGenerator: printers.NewTableGenerator().With(internalversion.AddHandlers)}
})

// tableConvertor returns the table convertor of a resource that grows with the cluster, and nil for the others.
func tableConvertor(r schema.GroupResource) rest.TableConvertor {
	switch r.String() {
	case "pods", "nodes", "services", "endpoints", "configmaps", "secrets", "persistentvolumes", "persistentvolumeclaims",
		"deployments.apps", "replicasets.apps", "jobs.batch", "endpointslices.discovery.k8s.io", "leases.coordination.k8s.io":
		return builtInTables()
	}
	return nil
}
