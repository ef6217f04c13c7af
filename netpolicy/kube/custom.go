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
	// ClusterResource is that of ClusterNetworkPolicies. As a string it is the name of their definition.
	ClusterResource = schema.GroupResource{Group: v1alpha2.GroupName, Resource: "clusternetworkpolicies"}
	// Definitions is the resource of CustomResourceDefinitions.
	Definitions = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
)

// ClusterPolicies follows the ClusterNetworkPolicies, whose definition may come, go, and change its versions.
type ClusterPolicies struct {
	client               dynamic.Interface
	definition, policies *mirror
	redefined            chan struct{}
}

// NewClusterPolicies makes it. set and gone are called one at a time, and must not change what they are given.
func NewClusterPolicies(client dynamic.Interface, set func(*unstructured.Unstructured), gone func(name string)) *ClusterPolicies {
	c := &ClusterPolicies{client: client, policies: &mirror{set: set, gone: gone}, redefined: make(chan struct{}, 1)}
	look := func(string) {
		select {
		case c.redefined <- struct{}{}:
		default:
		}
	}
	c.definition = &mirror{set: func(*unstructured.Unstructured) { look("") }, gone: look}
	return c
}

// Get returns a policy, which is shared; nil where there is none.
func (c *ClusterPolicies) Get(name string) *unstructured.Unstructured { return c.policies.get(name) }

// Run follows until ctx ends. From one version to another no policy is missing for a moment.
func (c *ClusterPolicies) Run(ctx context.Context) {
	defer c.definition.follow(ctx, c.client, Definitions, "metadata.name="+ClusterResource.String())()
	version, stop := "", func() {}
	for {
		select {
		case <-ctx.Done():
			stop()
			return
		case <-c.redefined:
		}
		now := c.version()
		if now == version {
			continue
		}
		stop()
		if version = now; version == "" {
			_ = c.policies.Replace(nil, "") // it has no errors
		} else {
			stop = c.policies.follow(ctx, c.client, ClusterResource.WithVersion(version), "")
		}
	}
}

// version is one that the API serves, that of the types here if it does; "": none.
func (c *ClusterPolicies) version() (version string) {
	u := c.definition.get(ClusterResource.String())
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

// reached does not wait for objects that the store has and the API does not serve.
func (c *ClusterPolicies) reached(m Mark) bool { return c.policies.reached(m) || c.version() == "" }
