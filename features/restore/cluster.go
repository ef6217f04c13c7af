package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"

	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
	"github.com/tripod-cluster/tripod/internal/kube/apiwarnings"
)

// Cluster reads and writes namespaces through the Kubernetes API.
type Cluster struct {
	Client dynamic.Interface
	// Groups is the result of API discovery, and Mapper is built from it.
	Groups []*restmapper.APIGroupResources
	Mapper meta.RESTMapper
	// RetryFor is how long each phase repeats requests that fail temporarily, as they do while a webhook starts.
	RetryFor time.Duration
	// Admission, if set, lets Preflight predict what LimitRanges and ResourceQuotas do.
	Admission Admission
	// Undelete takes a volume out of the trash. A plan needs it if its live state has used UseTrash.
	Undelete func(context.Context, trashapi.UndeleteRequest) (*corev1.PersistentVolume, error)
	// ShowProgress, if set, gets a line of text at intervals during long work that ends no step.
	ShowProgress func(line string)
}

// Connect discovers the cluster's resources. An aggregated API that is down is left out.
func Connect(config *rest.Config) (*Cluster, error) {
	return connect(config, "this command needs a quorum; check the cluster with `controld status`")
}

func connect(config *rest.Config, advice string) (*Cluster, error) {
	config = rest.CopyConfig(config)
	config.QPS, config.Burst, config.Timeout, config.WarningHandlerWithContext = 200, 200, time.Minute, apiwarnings.Handler{}
	config.Wrap(admissionskip.WrapTransport)
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create the API client: %w", err)
	}
	discoverer, err := discovery.NewDiscoveryClientForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create the discovery client: %w", err)
	}
	groups, err := restmapper.GetAPIGroupResources(discoverer)
	if err != nil {
		return nil, fmt.Errorf("discover the API's resources: %w: %s", err, advice)
	}
	return &Cluster{Client: client, Groups: groups, Mapper: restmapper.NewDiscoveryRESTMapper(groups), RetryFor: 2 * time.Minute}, nil
}

// resource returns the client for a kind. It ignores the namespace if the kind is cluster-scoped.
func (c *Cluster) resource(kind schema.GroupVersionKind, namespace string) (dynamic.ResourceInterface, error) {
	mapping, err := c.Mapper.RESTMapping(kind.GroupKind(), kind.Version)
	if err != nil {
		return nil, err
	}
	if mapping.Scope.Name() == meta.RESTScopeNameRoot {
		return c.Client.Resource(mapping.Resource), nil
	}
	return c.Client.Resource(mapping.Resource).Namespace(namespace), nil
}

// Read returns the current state of the saved namespace, in the API versions of the snapshot.
func (c *Cluster) Read(ctx context.Context, saved *State) (*State, error) {
	live := newState(saved.namespace)
	kinds := c.namespacedKinds()
	served := maps.Clone(kinds)
	for _, ref := range saved.sortedRefs() {
		kind := saved.objects[ref].GroupVersionKind()
		if _, err := c.resource(kind, ""); meta.IsNoMatchError(err) && !served[ref.Kind].Empty() {
			live.unreadable[ref] = fmt.Sprintf("the snapshot has it in %s, which the cluster does not serve: serve that version in its CRD, and run the command again", kind.GroupVersion())
		} else {
			kinds[ref.Kind] = kind
		}
	}
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		err := c.readKind(ctx, kinds[name], live)
		switch {
		case err == nil, apierrors.IsNotFound(err):
		case meta.IsNoMatchError(err):
			live.unserved[name] = kinds[name].GroupVersion().String()
		case !scheme.Scheme.Recognizes(kinds[name]) && ctx.Err() == nil: // Its conversion webhook may be among the deleted objects.
			live.unreadable[Ref{Kind: name}] = "its kind cannot be listed: " + err.Error()
		default:
			return nil, fmt.Errorf("read the objects of kind %s: %w: check the cluster with `controld doctor`", name, err)
		}
	}
	c.readSavedVersions(ctx, saved, live)
	// An object that a controller has adopted since the snapshot still exists.
	all := maps.Clone(live.objects)
	live.dropGenerated()
	for ref := range saved.objects {
		if all[ref] != nil {
			live.objects[ref] = all[ref]
		}
	}
	named := append(saved.volumeNames(), live.volumeNames()...)
	err := forEachObject(ctx, c.Client.Resource(volumeResource), func(o *object) (err error) {
		if text(o, "spec", "claimRef", "namespace") == saved.namespace || slices.Contains(named, o.GetName()) {
			live.volumes[o.GetName()], err = asVolume(o)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the PersistentVolumes: %w", err)
	}
	if err := c.readAddressHolders(ctx, saved, live); err != nil {
		return nil, err
	}
	if len(saved.ofKind(kindService)) > 0 {
		if live.serviceRanges, err = c.readServiceRanges(ctx); err != nil {
			return nil, err
		}
	}
	live.poolRanges, err = c.readPoolRanges(ctx)
	return live, err
}

// readSavedVersions reads an object again if its kind was listed in another version than the snapshot has for it. After a
// CRD has changed its storage version, each object stays in the old version until it is next written.
func (c *Cluster) readSavedVersions(ctx context.Context, saved, live *State) {
	for ref, was := range saved.objects {
		if is := live.objects[ref]; is == nil || is.GetAPIVersion() == was.GetAPIVersion() || live.unreadable[ref] != "" {
			continue
		}
		var is *object
		client, err := c.resource(was.GroupVersionKind(), saved.namespace)
		if err == nil {
			is, err = client.Get(ctx, ref.Name, metav1.GetOptions{})
		}
		if err != nil {
			live.unreadable[ref] = fmt.Sprintf("it cannot be read in %s: %v", was.GetAPIVersion(), err)
		} else {
			live.objects[ref] = is
		}
	}
}

// ExpandPattern replaces a plural or a short name in an exclusion pattern, such as sts/db, by the kind.
func (c *Cluster) ExpandPattern(pattern string) string {
	alias, _, _ := strings.Cut(pattern, "/")
	for _, group := range c.Groups {
		for _, resources := range group.VersionedResources {
			for _, r := range resources {
				if alias == r.Name || alias == r.Name+"."+group.Group.Name || slices.Contains(r.ShortNames, alias) {
					return schema.GroupKind{Group: group.Group.Name, Kind: r.Kind}.String() + pattern[len(alias):]
				}
			}
		}
	}
	return pattern
}

// namespacedKinds returns the kinds that a namespace can hold, by Ref.Kind. Discovery lists preferred versions first.
func (c *Cluster) namespacedKinds() map[string]schema.GroupVersionKind {
	kinds := map[string]schema.GroupVersionKind{}
	for _, group := range c.Groups {
		for _, version := range slices.Backward(group.Group.Versions) {
			for _, r := range group.VersionedResources[version.Version] {
				kind := schema.GroupVersionKind{Group: group.Group.Name, Version: version.Version, Kind: r.Kind}
				stored := slices.Contains(r.Verbs, "create") && slices.Contains(r.Verbs, "list") && !strings.Contains(r.Name, "/")
				if name := kind.GroupKind().String(); r.Namespaced && stored && !slices.Contains(transientKinds, name) {
					kinds[name] = kind
				}
			}
		}
	}
	return kinds
}

func (c *Cluster) readKind(ctx context.Context, kind schema.GroupVersionKind, into *State) error {
	client, err := c.resource(kind, into.namespace)
	if err != nil {
		return err
	}
	if kind.GroupKind().String() == kindNamespace {
		o, err := client.Get(ctx, into.namespace, metav1.GetOptions{})
		if err == nil {
			into.objects[refOf(o)] = o
		}
		return err
	}
	return forEachObject(ctx, client, func(o *object) error {
		into.objects[refOf(o)] = o
		return nil
	})
}

func forEachObject(ctx context.Context, client dynamic.ResourceInterface, visit func(*object) error) error {
	options := metav1.ListOptions{Limit: 500}
	for {
		page, err := client.List(ctx, options)
		if err != nil {
			return err
		}
		for i := range page.Items {
			if err := visit(&page.Items[i]); err != nil {
				return err
			}
		}
		if options.Continue = page.GetContinue(); options.Continue == "" {
			return nil
		}
	}
}
