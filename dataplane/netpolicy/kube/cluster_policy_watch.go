package kube

import (
	"context"

	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/network-policy-api/apis/v1alpha2"
)

var (
	// ClusterResource is the ClusterNetworkPolicy resource. Its string form is the name of the CRD.
	ClusterResource = schema.GroupResource{Group: v1alpha2.GroupName, Resource: "clusternetworkpolicies"}
	// Definitions is the resource of CustomResourceDefinitions.
	Definitions = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
)

// ClusterPolicies watches ClusterNetworkPolicies, whose CRD may be created, deleted or given other versions at any
// time.
type ClusterPolicies struct {
	client        dynamic.Interface
	crd, policies *objectCache
	crdChanged    chan struct{}
}

// NewClusterPolicies returns a watcher that calls onUpdate and onDelete one at a time. They must not modify the
// objects.
func NewClusterPolicies(client dynamic.Interface, onUpdate func(*unstructured.Unstructured), onDelete func(name string)) *ClusterPolicies {
	c := &ClusterPolicies{client: client, policies: &objectCache{onUpdate: onUpdate, onDelete: onDelete}, crdChanged: make(chan struct{}, 1)}
	notify := func(string) {
		select {
		case c.crdChanged <- struct{}{}:
		default:
		}
	}
	c.crd = &objectCache{onUpdate: func(*unstructured.Unstructured) { notify("") }, onDelete: notify}
	return c
}

// Get returns a policy, or nil if it does not exist. The caller must not modify it.
func (c *ClusterPolicies) Get(name string) *unstructured.Unstructured { return c.policies.get(name) }

// Run watches until ctx is done. No policy disappears temporarily when the served version changes.
func (c *ClusterPolicies) Run(ctx context.Context) {
	defer c.crd.startWatch(ctx, c.client, Definitions, "metadata.name="+ClusterResource.String())()
	version, stop := "", func() {}
	for {
		select {
		case <-ctx.Done():
			stop()
			return
		case <-c.crdChanged:
		}
		now := c.servedVersion()
		if now == version {
			continue
		}
		stop()
		if version = now; version == "" {
			_ = c.policies.Replace(nil, "") // Replace cannot fail.
		} else {
			stop = c.policies.startWatch(ctx, c.client, ClusterResource.WithVersion(version), "")
		}
	}
}

// servedVersion returns a served version of the CRD, preferably the compiled-in one, or "" if there is none.
func (c *ClusterPolicies) servedVersion() (version string) {
	u := c.crd.get(ClusterResource.String())
	var d apiextensionsv1.CustomResourceDefinition
	if u == nil || apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &d) != nil || !apihelpers.IsCRDConditionTrue(&d, apiextensionsv1.Established) {
		return ""
	}
	for _, v := range d.Spec.Versions {
		if v.Served && (version == "" || v.Name == v1alpha2.GroupVersion.Version) {
			version = v.Name
		}
	}
	return version
}

// reachedWatermark reports whether the watch has seen the stored policies up to m. It is also true while the
// API serves no version of the CRD, because the watch could then never catch up.
func (c *ClusterPolicies) reachedWatermark(m Mark) bool {
	return c.policies.reachedWatermark(m) || c.servedVersion() == ""
}
