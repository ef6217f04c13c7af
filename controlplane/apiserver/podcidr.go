package apiserver

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/registry/generic"
	kstorage "k8s.io/apiserver/pkg/storage"
	storageerrors "k8s.io/apiserver/pkg/storage/errors"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"
	"k8s.io/client-go/tools/cache"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/apis/core/validation"
)

// nodeStorage is a RESTOptionsGetter that captures the storage of Nodes when upstream's registry creates it.
type nodeStorage struct {
	next    generic.RESTOptionsGetter
	storage kstorage.Interface
	key     func(runtime.Object) (string, error)
}

func (n *nodeStorage) GetRESTOptions(r schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	o, err := n.next.GetRESTOptions(r, example)
	if err != nil || r != core.Resource("nodes") {
		return o, err
	}
	decorate := o.Decorator
	o.Decorator = func(c *storagebackend.ConfigForResource, prefix string, key func(runtime.Object) (string, error), one, list func() runtime.Object,
		attrs kstorage.AttrFunc, triggers kstorage.IndexerFuncs, indexers *cache.Indexers,
	) (kstorage.Interface, factory.DestroyFunc, error) {
		s, destroy, err := decorate(c, prefix, key, one, list, attrs, triggers, indexers)
		n.storage, n.key = s, key
		return s, destroy, err
	}
	return o, nil
}

// AddPodCIDR adds a pod CIDR of the second IP family to a Node. Clients cannot do this, because the API rejects every
// change to spec.podCIDRs; other clusters have to delete each Node instead. It does nothing if the Node already has the
// CIDR.
func (s *Server) AddPodCIDR(ctx context.Context, name string, uid types.UID, cidr netip.Prefix) error {
	nodes := &s.settings.nodes
	key, err := nodes.key(&core.Node{ObjectMeta: metav1.ObjectMeta{Name: name}})
	if err != nil {
		return err
	}
	err = nodes.storage.GuaranteedUpdate(ctx, key, &core.Node{}, false, &kstorage.Preconditions{UID: &uid},
		kstorage.SimpleUpdate(func(o runtime.Object) (runtime.Object, error) {
			current, ok := o.(*core.Node)
			if !ok {
				return nil, fmt.Errorf("a %T is stored as node %s", o, name)
			}
			if slices.Contains(current.Spec.PodCIDRs, cidr.String()) {
				return current, nil
			}
			node := current.DeepCopy()
			node.Spec.PodCIDRs = append(node.Spec.PodCIDRs, cidr.String())
			return node, validation.ValidateNode(node).ToAggregate()
		}), nil)
	return storageerrors.InterpretUpdateError(err, core.Resource("nodes"), name)
}
