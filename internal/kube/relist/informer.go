package relist

import (
	"context"
	"encoding/base64"
	"slices"
	"strconv"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

type object interface {
	metav1.Object
	runtime.Object
}

// NewInformer returns an informer of all objects of a built-in resource. Its transform, if any, must be idempotent.
func NewInformer(api rest.Interface, resource string, example runtime.Object) cache.SharedIndexInformer {
	s := &source{api: api, resource: resource}
	informer := cache.NewSharedIndexInformer(&cache.ListWatch{ListWithContextFunc: s.list, WatchFuncWithContext: s.watch},
		example, 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
	s.cache = informer.GetStore()
	return informer
}

type source struct {
	api           rest.Interface
	resource      string
	cache         cache.Store
	needsFullList atomic.Bool
}

func (s *source) request(options metav1.ListOptions) *rest.Request {
	return s.api.Get().Resource(s.resource).SpecificallyVersionedParams(&options, metav1.ParameterCodec, metav1.SchemeGroupVersion)
}

func (s *source) list(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
	return s.request(options).Do(ctx).Get()
}

func (s *source) watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	options.Watch = true
	if options.SendInitialEvents == nil || !*options.SendInitialEvents || s.needsFullList.Swap(false) {
		return s.request(options).Watch(ctx)
	}
	cached, revision := s.snapshot()
	if len(cached) == 0 {
		return s.request(options).Watch(ctx)
	}
	partial, err := s.request(options).SetHeader(Header, strconv.FormatInt(revision, 10)).Watch(ctx)
	if err != nil {
		return nil, err
	}
	events := make(chan watch.Event)
	complete := watch.NewProxyWatcher(events)
	go s.forward(partial, cached, events, complete.StopChan())
	return complete, nil
}

func (s *source) snapshot() (cached map[Fingerprint]object, highestRevision int64) {
	cached = map[Fingerprint]object{}
	for _, item := range s.cache.List() {
		o := item.(object)
		revision, _ := strconv.ParseInt(o.GetResourceVersion(), 10, 64) // Any other version matches no fingerprint.
		cached[FingerprintOf(cache.MetaObjectToName(o).String(), revision)] = o
		highestRevision = max(highestRevision, revision)
	}
	return cached, highestRevision
}

// forward passes on the events of partial, and inserts the omitted objects before the first bookmark.
func (s *source) forward(partial watch.Interface, cached map[Fingerprint]object, out chan<- watch.Event, stopped <-chan struct{}) {
	defer close(out)
	defer partial.Stop()
	send := func(e watch.Event) {
		select {
		case out <- e:
		case <-stopped:
		}
	}
	for {
		select {
		case <-stopped:
			return
		case e, open := <-partial.ResultChan():
			if !open {
				return
			}
			if bookmark, ok := e.Object.(object); ok && e.Type == watch.Bookmark {
				if !sendOmitted(bookmark.GetAnnotations()[Annotation], cached, send) {
					s.needsFullList.Store(true)
					send(watch.Event{Type: watch.Error, Object: &apierrors.NewResourceExpired("the cache lacks an object that the peer has omitted").ErrStatus})
					return
				}
				cached = nil
			}
			send(e)
		}
	}
}

// sendOmitted reports whether all objects in the annotation were cached.
func sendOmitted(annotation string, cached map[Fingerprint]object, send func(watch.Event)) bool {
	fingerprints, err := base64.StdEncoding.DecodeString(annotation)
	if err != nil || len(fingerprints)%fingerprintBytes != 0 {
		return false
	}
	for fingerprint := range slices.Chunk(fingerprints, fingerprintBytes) {
		o, ok := cached[Fingerprint(fingerprint)]
		if !ok {
			return false
		}
		send(watch.Event{Type: watch.Added, Object: o.DeepCopyObject()}) // The informer's transform writes to the object.
	}
	return true
}
