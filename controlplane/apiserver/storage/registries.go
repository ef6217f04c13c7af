package storage

import (
	"sync"

	crdtable "k8s.io/apiextensions-apiserver/pkg/registry/customresourcedefinition/tableconvertor"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/storage/storagebackend"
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

// tableConvertor returns the value of objects.Config.Table for a resource that grows with the cluster, and nil for the others.
// Check a resource's printer before adding it: those of FlowSchemas and StorageClasses look at the whole list.
func (b *Backend) tableConvertor(c *storagebackend.ConfigForResource, example runtime.Object) func() rest.TableConvertor {
	if _, custom := example.(runtime.Unstructured); custom {
		columns := &crdColumns{store: b.store, key: definitionKey(c), version: example.GetObjectKind().GroupVersionKind().Version}
		return columns.convertor
	}
	switch c.GroupResource.String() {
	case "pods", "nodes", "services", "endpoints", "configmaps", "secrets", "persistentvolumes", "persistentvolumeclaims",
		"namespaces", "serviceaccounts", "resourcequotas", "deployments.apps", "replicasets.apps", "statefulsets.apps", "daemonsets.apps",
		"controllerrevisions.apps", "jobs.batch", "cronjobs.batch", "endpointslices.discovery.k8s.io", "leases.coordination.k8s.io",
		"ingresses.networking.k8s.io", "networkpolicies.networking.k8s.io", "horizontalpodautoscalers.autoscaling", "poddisruptionbudgets.policy",
		"rolebindings.rbac.authorization.k8s.io", "clusterrolebindings.rbac.authorization.k8s.io":
		return builtInTables
	case "roles.rbac.authorization.k8s.io", "clusterroles.rbac.authorization.k8s.io":
		return func() rest.TableConvertor { return rest.NewDefaultTableConvertor(c.GroupResource) }
	case "customresourcedefinitions.apiextensions.k8s.io":
		return crdtable.New
	}
	return nil
}
