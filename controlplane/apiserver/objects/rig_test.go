package objects_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/registry/rest"
	kstorage "k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/cacher"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/value/encrypt/identity"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"
	_ "k8s.io/kubernetes/pkg/controlplane" // all of the API's types
	podregistry "k8s.io/kubernetes/pkg/registry/core/pod"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/localleaser"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/storage"
	"github.com/tripod-cluster/tripod/store"
)

const root = "/things"

// rig is a store, with upstream's etcd3 storage for one resource on top of it.
type rig struct {
	t       *testing.T
	store   *store.Store
	config  objects.Config
	codec   *countingCodec
	newList func() runtime.Object
}

// countingCodec counts Decode calls, and fails them while failDecode is set.
type countingCodec struct {
	runtime.Codec
	decodeCalls atomic.Int64
	failDecode  atomic.Bool
}

func (c *countingCodec) Decode(data []byte, kind *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	if c.decodeCalls.Add(1); c.failDecode.Load() {
		return nil, nil, errors.New("it is broken")
	}
	return c.Codec.Decode(data, kind, into)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newRig returns a rig that stores objects of the given kind and version as protobuf.
func newRig(t *testing.T, scheme *runtime.Scheme, codecs runtime.NegotiatedSerializer, kind schema.GroupVersionKind) *rig {
	s := store.New(store.Options{CompressAbove: 1})
	p := store.NewLocal(s)
	b := must(storage.New(storage.Options{Store: s, Proposer: p, Leaser: localleaser.New(s, p), Schemes: []*runtime.Scheme{scheme}}))
	inner := schema.GroupVersion{Group: kind.Group, Version: runtime.APIVersionInternal}
	info, _ := runtime.SerializerInfoForMediaType(codecs.SupportedMediaTypes(), runtime.ContentTypeProtobuf)
	codec := runtime.NewCodec(codecs.EncoderForVersion(info.Serializer, kind.GroupVersion()), codecs.DecoderToVersion(info.Serializer, inner))
	r := &rig{t: t, store: s, codec: &countingCodec{Codec: codec}, newList: func() runtime.Object { return must(scheme.New(inner.WithKind(kind.Kind + "List"))) }}
	one := func() runtime.Object { return must(scheme.New(inner.WithKind(kind.Kind))) }
	name := schema.GroupResource{Group: kind.Group, Resource: "things"}
	raw, destroy, err := b.Storage(&storagebackend.ConfigForResource{Config: storagebackend.Config{Codec: codec, Prefix: "/registry"}, GroupResource: name}, one, r.newList, root)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(destroy)
	r.config = objects.Config{
		Source: b.Source(), Storage: raw, Prefix: "/registry", ResourcePrefix: root, Codec: r.codec, Transformer: identity.NewEncryptCheckTransformer(),
		Name: name, New: one, Attrs: kstorage.DefaultNamespaceScopedAttr, Table: func() rest.TableConvertor { return rest.NewDefaultTableConvertor(name) },
	}
	return r
}

func podRig(t *testing.T) *rig {
	r := newRig(t, legacyscheme.Scheme, legacyscheme.Codecs, corev1.SchemeGroupVersion.WithKind("Pod"))
	r.config.Attrs, r.config.Triggers = podregistry.GetAttrs, kstorage.IndexerFuncs{"spec.nodeName": podregistry.NodeNameTriggerFunc}
	return r
}

// newResource starts the Resource under test.
func (r *rig) newResource() *objects.Resource {
	resource := must(objects.New(r.config))
	r.t.Cleanup(resource.Stop)
	return resource
}

// startUpstreamCacher starts upstream's watch cache as the reference implementation.
func (r *rig) startUpstreamCacher() kstorage.Interface {
	c := r.config
	watchCache := must(cacher.NewCacherFromConfig(cacher.Config{
		Storage: c.Storage, Versioner: kstorage.APIObjectVersioner{}, GroupResource: c.Name, EventsHistoryWindow: cacher.DefaultEventFreshDuration,
		ResourcePrefix: root, KeyFunc: func(o runtime.Object) (string, error) { return kstorage.NamespaceKeyFunc(root+"/", o) },
		GetAttrsFunc: c.Attrs, IndexerFuncs: c.Triggers, NewFunc: c.New, NewListFunc: r.newList, Codec: r.codec.Codec,
	}))
	delegator := cacher.NewCacheDelegator(watchCache, c.Storage)
	r.t.Cleanup(func() { delegator.Stop(); watchCache.Stop() })
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	if err := watchCache.Wait(ctx); err != nil {
		r.t.Fatal(err)
	}
	return delegator
}

func (r *rig) applyRaftRequest(q *pb.InternalRaftRequest) int64 {
	if res := r.store.Apply(q); res.Err != nil {
		r.t.Fatal(res.Err)
	}
	return r.store.Revision()
}

// putRawValue writes bytes as they are, under namespace/name.
func (r *rig) putRawValue(name string, value []byte) int64 {
	return r.applyRaftRequest(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry" + root + "/" + name), Value: value}})
}

func (r *rig) putPod(namespace, name, node string, labels map[string]string) int64 {
	pod := &core.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: labels}, Spec: core.PodSpec{NodeName: node}}
	// Apply the defaults, as the API server does before it stores a pod.
	full := must(runtime.Decode(r.codec.Codec, must(runtime.Encode(r.codec, pod))))
	return r.putRawValue(namespace+"/"+name, must(runtime.Encode(r.codec, full)))
}

func (r *rig) remove(name string) int64 {
	return r.applyRaftRequest(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("/registry" + root + "/" + name)}})
}

// putToOtherResource is a write to another resource.
var putToOtherResource = &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/others/a")}}

func (r *rig) compact(rev int64) {
	r.applyRaftRequest(&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: rev}})
}

// podListOptions returns options with a label and a field selector, and with the resource version from unless it is 0.
func podListOptions(label, field string, from int64) kstorage.ListOptions {
	o := kstorage.ListOptions{Recursive: true, Predicate: podregistry.MatchPod(must(labels.Parse(label)), fields.ParseSelectorOrDie(field))}
	if from != 0 {
		o.ResourceVersion = fmt.Sprint(from)
	}
	return o
}

func startWatch(ctx context.Context, t *testing.T, s kstorage.Interface, key string, o kstorage.ListOptions) watch.Interface {
	t.Helper()
	w, err := s.Watch(ctx, key, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Stop)
	return w
}

// upstreamBarrier returns a function that waits until upstream's watch cache has sent the resource's latest write to
// its watchers. The cache follows the store asynchronously. While it is behind, it serves older lists for resource
// version 0, and its backlog can overflow the buffer of a new watcher, which it then closes.
func (r *rig) upstreamBarrier(cache kstorage.Interface) func() {
	seen := fmt.Sprint(r.store.Revision())
	w := startWatch(r.t.Context(), r.t, cache, root, kstorage.ListOptions{Recursive: true, Predicate: kstorage.Everything, ResourceVersion: seen})
	return func() {
		r.t.Helper()
		for latest := fmt.Sprint(r.store.Revision()); seen != latest; {
			event, err := next(w)
			if err != nil {
				r.t.Fatalf("waiting for revision %s in upstream's watch cache: %v", latest, err)
			}
			seen = event[strings.LastIndex(event, " ")+1:]
		}
	}
}

var errEnded = errors.New("the watch has ended")

// next returns the next event as text: its type, followed by the name and resource version or by the error code.
func next(w watch.Interface) (string, error) {
	select {
	case e, ok := <-w.ResultChan():
		if !ok {
			return "", errEnded
		}
		if s, ok := e.Object.(*metav1.Status); ok {
			return fmt.Sprint(e.Type, " ", s.Code), nil
		}
		m, err := meta.Accessor(e.Object)
		if err != nil {
			return "", err
		}
		return fmt.Sprint(e.Type, " ", m.GetName(), " ", m.GetResourceVersion()), nil
	case <-time.After(time.Minute):
		return "", errors.New("no event within a minute")
	}
}

// watchEndedMarker stands for the end of a watch in expect.
const watchEndedMarker = "the end"

func expectWatchEvents(t *testing.T, w watch.Interface, want ...string) {
	t.Helper()
	for i, want := range want {
		got, err := next(w)
		if errors.Is(err, errEnded) {
			got, err = watchEndedMarker, nil
		}
		if err != nil || got != want {
			t.Fatalf("event %d is %q, %v; want %q", i+1, got, err, want)
		}
	}
}
