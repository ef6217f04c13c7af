package objects

import (
	"context"
	"fmt"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/store"
)

// InformerSource feeds an in-process informer with all objects of a built-in resource, without encoding them. It
// bypasses the registry, so the resource must not be Decorated.
type InformerSource struct {
	// Resource returns the resource. It is first called when the informer runs.
	Resource func() (*Resource, error)
	// Version is the API version of the informer's objects.
	Version schema.GroupVersion
	// DecodePod turns the protobuf of a pod, which has all its defaults, into the pod to cache. It is called
	// concurrently, and must not keep raw. The source of pods needs either this or PodTable.
	DecodePod func(raw []byte, resourceVersion string) (*corev1.Pod, error)
	// PodTable, if not nil, makes the source of pods deliver rows of that table instead of pods.
	PodTable *podtable.Table
}

// ListerWatcher returns the source in the form that an informer needs.
func (s *InformerSource) ListerWatcher() cache.ListerWatcher {
	return cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{ListWithContextFunc: s.list, WatchFuncWithContext: s.watch}, withoutWatchList{})
}

// withoutWatchList makes an informer start with a list, which can be decoded in parallel, rather than with events.
type withoutWatchList struct{}

func (withoutWatchList) IsWatchListSemanticsUnSupported() bool { return true }

func (s *InformerSource) list(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
	r, err := s.Resource()
	if err != nil {
		return nil, err
	}
	if o.ResourceVersion == "0" {
		// Over HTTP, an informer also starts with the latest state if there is a quorum, and otherwise with the local one.
		_ = r.c.Fresh(ctx)
	} else if err := r.waitForVersion(ctx, o.ResourceVersion); err != nil {
		return nil, err
	}
	versions, rev, err := r.readRange(keyRange{key: r.resourceKeyPrefix, recursive: true}, &storage.Everything)
	if err != nil {
		return nil, err
	}
	list := &internalversion.List{ListMeta: metav1.ListMeta{ResourceVersion: strconv.FormatInt(rev, 10)}, Items: make([]runtime.Object, len(versions))}
	if err := r.forEachInParallel(ctx, len(versions), func(i int) (err error) {
		list.Items[i], err = s.decode(r, versions[i])
		return err
	}); err != nil {
		return nil, err
	}
	return list, nil
}

func (s *InformerSource) watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	r, err := s.Resource()
	if err != nil {
		return nil, err
	}
	rev, err := r.Versioner().ParseResourceVersion(o.ResourceVersion)
	if err != nil {
		return nil, err
	}
	options := storage.ListOptions{ResourceVersion: o.ResourceVersion, Recursive: true, Predicate: storage.Everything}
	options.Predicate.AllowWatchBookmarks = o.AllowWatchBookmarks
	w := newWatcher(ctx, r, keyRange{key: r.resourceKeyPrefix, recursive: true}, options.Predicate)
	w.externalClient, w.informer = false, s
	if err := r.registerWatcher(ctx, w, int64(rev), options); err != nil {
		w.finish(err)
	}
	w.start()
	return w, nil
}

// decode returns v as an object that the informer owns.
func (s *InformerSource) decode(r *Resource, v *version) (runtime.Object, error) {
	var cached runtime.Object
	if r.readStoredPod(v, func(p storedPod) bool {
		if !r.verifyPod(v, &p) {
			return false
		}
		v.setPodAttributes(&p) // The index by node would otherwise read all pods again, under the resource's lock.
		var err error
		cached, err = s.podToCache(p.object, storedPodEncoding{v.stored}, v.rev)
		return err == nil
	}) {
		return cached, nil
	}
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	o, err := s.convert(r, f.object)
	pod, isPod := o.(*corev1.Pod)
	if !isPod {
		return o, err
	}
	// The stored bytes are encrypted, are JSON or lack a default, so a row needs an encoding of its own.
	if s.PodTable != nil {
		pod.ManagedFields = nil
	}
	raw, err := pod.Marshal()
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", v.stored.Key(), err)
	}
	return s.podToCache(raw, podtable.Bytes(raw), v.rev)
}

func (s *InformerSource) podToCache(raw []byte, encoding podtable.Encoding, rev int64) (runtime.Object, error) {
	if s.PodTable != nil {
		return s.PodTable.NewRow(raw, encoding, rev)
	}
	return s.DecodePod(raw, strconv.FormatInt(rev, 10))
}

// storedPodEncoding gives a row the bytes that the store holds. They stay valid after a compaction or a restore.
type storedPodEncoding struct{ stored *store.Version }

func (e storedPodEncoding) Protobuf(buffer *[]byte) []byte {
	p, _ := splitStoredProto(e.stored.ValueUsing(buffer)) // This succeeded when the row was created.
	return p.object
}

// bookmark converts the object of a bookmark to the informer's type.
func (s *InformerSource) bookmark(r *Resource, o runtime.Object) (runtime.Object, error) {
	o, err := s.convert(r, o)
	if pod, ok := o.(*corev1.Pod); ok && s.PodTable != nil {
		return podtable.FromPod(pod), nil
	}
	return o, err
}

// convert returns a deep copy of o in the informer's API version.
func (s *InformerSource) convert(r *Resource, o runtime.Object) (runtime.Object, error) {
	o, err := r.scheme.ConvertToVersion(o, s.Version)
	if err != nil {
		return nil, fmt.Errorf("convert %s to %s: %w", r.c.Name, s.Version, err)
	}
	o.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{}) // as a typed client does
	return o, nil
}

// LastWrite returns the revision of the resource's last write that this peer has applied. If that write had been
// compacted when the resource was loaded, it returns the revision of the compaction. Every unfiltered informer reaches
// this resource version without a bookmark, and then has all of those writes.
func (r *Resource) LastWrite() (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.catchUpWithStore()
	return r.lastWriteRev, err
}
