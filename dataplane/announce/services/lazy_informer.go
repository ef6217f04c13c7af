package services

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"
)

// lazyInformer watches a resource only while it is needed. It is not safe for concurrent use.
type lazyInformer[T any, P interface {
	*T
	complete() error
}] struct {
	client          dynamic.Interface
	resource        schema.GroupVersionResource
	namespace, name string // empty selects all
	wake            trigger

	informer cache.SharedIndexInformer
	stop     func()
	failure  atomic.Pointer[error]
	last     map[string]P
}

// read returns the objects by name. known is false until the informer has synced. An invalid object keeps its last
// valid version and is reported in the error.
func (s *lazyInformer[T, P]) read(ctx context.Context, needed bool) (all map[string]P, known bool, err error) {
	if !needed {
		if s.informer != nil {
			s.stop()
			s.informer, s.last = nil, nil
		}
		return nil, true, nil
	}
	if s.informer == nil {
		s.watch(ctx)
	}
	if !s.informer.HasSynced() {
		if failed := s.failure.Load(); failed != nil {
			err = *failed
		}
		return nil, false, err
	}
	all = map[string]P{}
	var errs []error
	for _, o := range s.informer.GetStore().List() {
		u := o.(*unstructured.Unstructured)
		v, err := s.decode(u)
		if err != nil {
			errs = append(errs, fmt.Errorf("fix %s %s: %w", u.GetKind(), u.GetName(), err))
			v = s.last[u.GetName()]
		}
		if v != nil {
			all[u.GetName()] = v
		}
	}
	s.last = all
	return all, true, errors.Join(errs...)
}

func (s *lazyInformer[T, P]) decode(u *unstructured.Unstructured) (P, error) {
	b, err := u.MarshalJSON()
	if err != nil {
		return nil, err
	}
	v := P(new(T))
	if err := json.Unmarshal(b, v); err != nil {
		return nil, err
	}
	if err := v.complete(); err != nil {
		return nil, err
	}
	return v, nil
}

func (s *lazyInformer[T, P]) watch(ctx context.Context) {
	ctx, s.stop = context.WithCancel(ctx)
	informer := dynamicinformer.NewFilteredDynamicInformer(s.client, s.resource, s.namespace, 0, nil, func(o *metav1.ListOptions) {
		if s.name != "" { // A node is authorized to read only this object.
			o.FieldSelector = "metadata.name=" + s.name
		}
	}).Informer()
	// These two calls cannot fail before the informer runs.
	_, _ = informer.AddEventHandler(s.wake.informerHandler(func(_, _ any) bool { return true }))
	_ = informer.SetWatchErrorHandler(func(_ *cache.Reflector, err error) {
		s.failure.Store(&err)
		s.wake.notify()
	})
	s.informer = informer
	s.failure.Store(nil)
	go informer.RunWithContext(ctx)
	go func() {
		select {
		case <-informer.HasSyncedChecker().Done():
			s.wake.notify()
		case <-ctx.Done():
		}
	}()
}
