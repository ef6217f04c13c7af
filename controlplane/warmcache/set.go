package warmcache

import (
	"context"
	"fmt"
	"reflect"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	policyv1 "k8s.io/api/policy/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/features"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/internal/kube/listen"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// warmTypes are the types that every peer caches: all that the scheduler reads, the workloads, and the large ones that
// the API server caches anyway.
var warmTypes = []runtime.Object{
	&corev1.Namespace{}, &corev1.Node{}, &corev1.Pod{}, &corev1.Service{}, &corev1.ReplicationController{},
	&corev1.PersistentVolume{}, &corev1.PersistentVolumeClaim{}, &corev1.ServiceAccount{}, &corev1.Secret{},
	&appsv1.ReplicaSet{}, &appsv1.StatefulSet{}, &appsv1.Deployment{}, &appsv1.DaemonSet{}, &batchv1.Job{},
	&discoveryv1.EndpointSlice{}, &policyv1.PodDisruptionBudget{},
	&storagev1.StorageClass{}, &storagev1.CSINode{}, &storagev1.CSIDriver{}, &storagev1.CSIStorageCapacity{}, &storagev1.VolumeAttachment{},
	&resourcev1.DeviceClass{}, &resourcev1.ResourceClaim{}, &resourcev1.ResourceSlice{}, &resourcev1.DeviceTaintRule{},
}

// Config connects a Set to the API server and the store. Only Customize and Unserved are optional.
type Config struct {
	// APIInformers is the API server's running factory. No informer is added to it, because the server's readiness
	// depends on all of them.
	APIInformers informers.SharedInformerFactory
	// NewFactory creates a factory for the other resources.
	NewFactory func() informers.SharedInformerFactory
	// Customize may add its own implementation of a long-lived informer to a factory from NewFactory.
	Customize func(informers.SharedInformerFactory, schema.GroupVersionResource)
	// Unserved has resources that must not be cached, although they may have storage.
	Unserved map[schema.GroupVersionResource]runtime.Object
	// ReadIndex waits until this peer has applied every committed write.
	ReadIndex func(context.Context) error
	// LastWrite returns the revision of the resource's last write that this peer has applied, or an error if the resource
	// is not served.
	LastWrite func(schema.GroupResource) (int64, error)
}

// Set holds the long-lived informers.
type Set struct {
	config    Config
	resources []warmResource
}

type warmResource struct {
	name    schema.GroupVersionResource
	example runtime.Object
	events  *broadcaster
	hasRows bool // the informer holds rows of the pod table
}

// Start starts the informers that the API server lacks. They run until ctx ends.
func Start(ctx context.Context, config Config) (*Set, error) {
	s := &Set{config: config}
	if !features.FeatureGates().Enabled(features.AtomicFIFO) {
		// Informers do not report their revision without this feature gate, so every term has to fill its own.
		return s, nil
	}
	noWait := make(chan struct{})
	close(noWait)
	inAPIServer, own := config.APIInformers.WaitForCacheSync(noWait), config.NewFactory()
	for _, example := range warmTypes {
		kinds, _, err := scheme.Scheme.ObjectKinds(example)
		if err != nil {
			return nil, fmt.Errorf("find the kind of %T: %w", example, err)
		}
		name, _ := meta.UnsafeGuessKindToResource(kinds[0]) // ForResource rejects a wrong guess.
		if _, err := config.LastWrite(name.GroupResource()); err != nil || config.Unserved[name] != nil {
			continue
		}
		factory := own
		if _, ok := inAPIServer[reflect.TypeOf(example)]; ok {
			factory = config.APIInformers
		} else if config.Customize != nil {
			config.Customize(own, name)
		}
		generic, err := factory.ForResource(name)
		if err != nil {
			return nil, fmt.Errorf("cache %s: %w", name.Resource, err)
		}
		informer, hasRows := podtable.Unwrap(generic.Informer())
		events := newBroadcaster(informer)
		if events.registration, err = listen.Add(ctx, events.informer, events); err != nil {
			return nil, fmt.Errorf("watch %s: %w", name.Resource, err)
		}
		s.resources = append(s.resources, warmResource{name, example, events, hasRows})
	}
	own.StartWithContext(ctx)
	return s, nil
}
