package restore

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	kindCRD                = "CustomResourceDefinition.apiextensions.k8s.io"
	kindAPIService         = "APIService.apiregistration.k8s.io"
	kindMutatingWebhook    = "MutatingWebhookConfiguration.admissionregistration.k8s.io"
	kindValidatingWebhook  = "ValidatingWebhookConfiguration.admissionregistration.k8s.io"
	kindClusterRole        = "ClusterRole.rbac.authorization.k8s.io"
	kindClusterRoleBinding = "ClusterRoleBinding.rbac.authorization.k8s.io"
	kindRole               = "Role.rbac.authorization.k8s.io"
	kindRoleBinding        = "RoleBinding.rbac.authorization.k8s.io"
	kindStorageClass       = "StorageClass.storage.k8s.io"
	kindIngressClass       = "IngressClass.networking.k8s.io"
	kindVolume             = "PersistentVolume"
	kindNode               = "Node"
	kindIngress            = "Ingress.networking.k8s.io"
	kindEndpointSlice      = "EndpointSlice.discovery.k8s.io"
	kindResourceClaim      = "ResourceClaim.resource.k8s.io"
	kindDeviceClass        = "DeviceClass.resource.k8s.io"
	kindPriorityClass      = "PriorityClass.scheduling.k8s.io"
	kindRuntimeClass       = "RuntimeClass.node.k8s.io"
	kindAttributesClass    = "VolumeAttributesClass.storage.k8s.io"
	kindDriver             = "CSIDriver.storage.k8s.io"
	kindPriorityLevel      = "PriorityLevelConfiguration.flowcontrol.apiserver.k8s.io"
	kindValidatingPolicy   = "ValidatingAdmissionPolicy.admissionregistration.k8s.io"
	kindValidatingBinding  = "ValidatingAdmissionPolicyBinding.admissionregistration.k8s.io"
	kindMutatingPolicy     = "MutatingAdmissionPolicy.admissionregistration.k8s.io"
	kindMutatingBinding    = "MutatingAdmissionPolicyBinding.admissionregistration.k8s.io"
	kindClusterPolicy      = "ClusterNetworkPolicy." + clusterPolicyGroup

	clusterPolicyGroup = "policy.networking.k8s.io"
)

// infrastructureKinds describe the old cluster's hosts and allocations. An import reads only the Nodes, and copies none.
var infrastructureKinds = []string{
	kindNode, "CSINode.storage.k8s.io", "VolumeAttachment.storage.k8s.io", "ResourceSlice.resource.k8s.io",
	"IPAddress.networking.k8s.io", "ServiceCIDR.networking.k8s.io", "StorageVersion.internal.apiserver.k8s.io",
	"CertificateSigningRequest.certificates.k8s.io", "StorageVersionMigration.storagemigration.k8s.io", "Machine.tripod.dev",
}

var crdResource = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}

// readOnlyTransport refuses every request that could change a cluster. A GET that upgrades its connection can run a command.
type readOnlyTransport struct{ next http.RoundTripper }

func (t readOnlyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet && r.Header.Get("Upgrade") == "" {
		return t.next.RoundTrip(r)
	}
	if r.Body != nil {
		r.Body.Close()
	}
	return nil, fmt.Errorf("refused %s %s: the connection to the old cluster is read-only", r.Method, r.URL.Path)
}

// ImportSource is the cluster that an import reads.
type ImportSource struct {
	*Cluster
	// readDNS returns the DNS settings if the cluster is another Tripod.
	readDNS func(context.Context) (sitedns.Settings, error)
}

// ConnectReadOnly is like Connect, for the cluster that an import reads.
func ConnectReadOnly(config *rest.Config) (*ImportSource, error) {
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return readOnlyTransport{next} })
	cluster, err := connect(config, "check the server and the credentials in the old cluster's kubeconfig")
	if err != nil {
		return nil, err
	}
	config.Timeout = time.Minute
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, err
	}
	endpoint := hostapi.Endpoint{Client: client, URL: strings.TrimSuffix(server.String(), "/")}
	return &ImportSource{Cluster: cluster, readDNS: func(ctx context.Context) (sitedns.Settings, error) {
		return hostapi.Call(ctx, endpoint, sitedns.ExportRoute, hostapi.None{})
	}}, nil
}

// oldCluster has the objects of the cluster that is imported, by namespace. The cluster-scoped objects are under "".
type oldCluster map[string]*State

func (old oldCluster) in(namespace string) *State {
	if old[namespace] == nil {
		old[namespace] = newState(namespace)
	}
	return old[namespace]
}

// get returns an object that an import can copy, or nil.
func (old oldCluster) get(namespace, kind, name string) *object {
	if old[namespace] == nil {
		return nil
	}
	return old[namespace].objects[Ref{kind, name}]
}

// find is like get, but also returns a generated object.
func (old oldCluster) find(key objectKey) *object {
	if o := old.get(key.namespace, key.Kind, key.Name); o != nil || old[key.namespace] == nil {
		return o
	}
	objects := old[key.namespace].ofKind(key.Kind)
	i, found := slices.BinarySearchFunc(objects, key.Name, func(o *object, name string) int { return strings.Compare(o.GetName(), name) })
	if !found {
		return nil
	}
	return objects[i]
}

// ofKind returns the objects of a kind in all namespaces.
func (old oldCluster) ofKind(kind string) (found []*object) {
	for _, namespace := range slices.Sorted(maps.Keys(old)) {
		found = append(found, old[namespace].ofKind(kind)...)
	}
	return found
}

func (s *State) sortedObjects() (objects []*object) {
	for _, ref := range s.sortedRefs() {
		objects = append(objects, s.objects[ref])
	}
	return objects
}

// readForImport lists everything that an import into target may need, and returns the kinds that it has not read. It
// fails if it cannot list a kind that it would copy.
func (c *Cluster) readForImport(ctx context.Context, target *Cluster, options ImportOptions) (oldCluster, []*LeftOutObject, error) {
	resources, err := c.importedResources(ctx, target)
	if err != nil {
		return nil, nil, err
	}
	old, size := oldCluster{}, 0
	var unread []*LeftOutObject
	tooLarge := fmt.Errorf("the objects take more than %d MiB: import fewer namespaces at a time with --namespace", maxStoredBytes>>20)
	for _, kind := range slices.Sorted(maps.Keys(resources)) {
		entry := newLeftOutKind(kind)
		switch {
		case slices.Contains(transientKinds, kind):
			entry.omitAsRoutine("it describes the running cluster")
			unread = append(unread, entry)
			continue
		case slices.Contains(infrastructureKinds, kind) && kind != kindNode:
			entry.omitAsRoutine(noteInfrastructure)
			unread = append(unread, entry)
			continue
		}
		err := forEachObject(ctx, c.Client.Resource(resources[kind]), func(o *object) error {
			if !options.mayNeed(o) {
				return nil
			}
			encoded, err := o.MarshalJSON()
			if err != nil {
				return err
			}
			if size += len(encoded); size > maxStoredBytes {
				return tooLarge
			}
			old.in(o.GetNamespace()).objects[refOf(o)] = &object{Object: o.Object} // A pointer into the page would keep all of it in memory.
			return nil
		})
		switch {
		case size > maxStoredBytes:
			return nil, nil, tooLarge
		case err != nil && !slices.ContainsFunc(options.Exclude, Ref{Kind: kind}.matches):
			return nil, nil, fmt.Errorf("list the kind %s in the old cluster: %w: fix the cause, or add --exclude %[1]s", kind, err)
		case err != nil:
			entry.omit(noteExcluded)
			unread = append(unread, entry)
		}
	}
	for _, state := range old {
		old.setGeneratedAside(state)
	}
	return old, append(unread, c.unreadableKinds(old, resources, options)...), nil
}

func (o ImportOptions) mayNeed(candidate *object) bool {
	namespace, release := candidate.GetNamespace(), helmRelease(candidate)
	return namespace == "" || o.selects(namespace) || isSystemNamespace(namespace) || replacementByGroup(candidate) != "" ||
		o.selects(release.Namespace) || isMetalLBConfig(candidate)
}

// unreadableKinds returns the kinds that may have objects although resources lacks them: those of aggregated APIs, and
// those whose CRD serves no version.
func (c *Cluster) unreadableKinds(old oldCluster, resources map[string]schema.GroupVersionResource, options ImportOptions) []*LeftOutObject {
	warnings := map[string]string{}
	for _, crd := range old.ofKind(kindCRD) {
		if resources[definedKind(crd)].Empty() {
			warnings[definedKind(crd)] = "its CRD serves no version, so its objects cannot be read: serve one in the old cluster if you need them"
		}
	}
	for _, service := range old.ofKind(kindAPIService) {
		if field(service, "spec", "service") == nil || replacementByGroup(service) != "" {
			continue
		}
		name, version := text(service, "spec", "group"), text(service, "spec", "version")
		var served []metav1.APIResource
		if i := slices.IndexFunc(c.Groups, func(g *restmapper.APIGroupResources) bool { return g.Group.Name == name }); i >= 0 {
			served = c.Groups[i].VersionedResources[version]
		}
		if len(served) == 0 && !hasCondition(service, "Available") {
			warnings[anyName+"."+name] = "its aggregated API does not answer: if it stores objects, copy them yourself"
		}
		for _, r := range served {
			if kind := r.Kind + "." + name; isStored(r) && resources[kind].Empty() {
				warnings[kind] = "an aggregated API stores its objects: copy them yourself after the start"
			}
		}
	}
	var entries []*LeftOutObject
	for _, kind := range slices.Sorted(maps.Keys(warnings)) {
		entry := newLeftOutKind(kind)
		entry.cancel("%s", warnings[kind])
		if len(options.Include) > 0 || slices.ContainsFunc(options.Exclude, entry.matches) {
			entry.omit(entry.Warning)
		}
		entries = append(entries, entry)
	}
	return entries
}

func isStored(r metav1.APIResource) bool {
	return slices.Contains(r.Verbs, "create") && slices.Contains(r.Verbs, "list") && !strings.Contains(r.Name, "/")
}

// importedResources chooses an API version for each stored kind. A custom resource is read in its storage version, in
// which it can be created while its conversion webhook is down. A built-in kind is read in a version that target serves.
func (c *Cluster) importedResources(ctx context.Context, target *Cluster) (map[string]schema.GroupVersionResource, error) {
	resources := map[string]schema.GroupVersionResource{}
	for _, group := range c.Groups {
		for _, version := range slices.Backward(group.Group.Versions) {
			served, isDiscovered := group.VersionedResources[version.Version]
			if !isDiscovered && isKubernetesGroup(group.Group.Name) {
				return nil, fmt.Errorf("the old cluster did not list the kinds of %s: check its API server, and try again", version.GroupVersion)
			}
			for _, r := range served {
				kind := schema.GroupVersionKind{Group: group.Group.Name, Version: version.Version, Kind: r.Kind}
				name := kind.GroupKind().String()
				if isStored(r) && isKubernetesGroup(kind.Group) && (resources[name].Empty() || target.serves(kind)) {
					resources[name] = kind.GroupVersion().WithResource(r.Name)
				}
			}
		}
	}
	err := forEachObject(ctx, c.Client.Resource(crdResource), func(crd *object) error {
		for _, version := range items(crd, "spec", "versions") {
			if name := definedKind(crd); version["served"] == true && (resources[name].Empty() || version["storage"] == true) {
				resources[name] = schema.GroupVersionResource{Group: text(crd, "spec", "group"), Version: fmt.Sprint(version["name"]), Resource: text(crd, "spec", "names", "plural")}
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the old cluster's CRDs: %w: use an administrator's kubeconfig", err)
	}
	return resources, nil
}

func (c *Cluster) serves(kind schema.GroupVersionKind) bool {
	_, err := c.resource(kind, "")
	return err == nil
}

func definedKind(crd *object) string {
	return text(crd, "spec", "names", "kind") + "." + text(crd, "spec", "group")
}

func isKubernetesGroup(group string) bool {
	return scheme.Scheme.IsGroupRegistered(group) || group == crdResource.Group || group == "apiregistration.k8s.io"
}
