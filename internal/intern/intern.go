// Package intern interns Kubernetes objects, so that the informer caches of a process share memory.
//
// A peer caches every pod for API authorization and, while it is the leader, for the scheduler and the controllers.
// Cached objects are immutable, so equal objects and equal fields can share one copy. For example, the pods of a
// Deployment differ in names, IPs and timestamps, but have the same containers, tolerations and labels.
package intern

import (
	"reflect"
	"sync"
	"unsafe"
	"weak"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Objects is an intern table. It holds weak references, so an object stays only while a cache uses it. The zero value
// is ready to use.
type Objects struct {
	mu sync.Mutex
	// latestObjects holds the latest version of each object and the latest dependent of each owner. The key with an empty UID
	// holds the latest object that has no owner.
	latestObjects map[objectKey]weakObjectRef
	pruneAtSize   int // the table size that triggers the next prune
}

type objectKey struct {
	kind reflect.Type
	uid  types.UID
}

type weakObjectRef = weak.Pointer[byte]

// Transform is an informer transform for built-in types. It takes ownership of a freshly decoded object. If that
// resource version is already interned, it returns the interned object. Otherwise it drops the managed fields, which no
// cache reads, and shares equal fields with a sibling object.
func (s *Objects) Transform(o any) (any, error) {
	m, ok := o.(metav1.Object)
	if !ok {
		return o, nil
	}
	// An informer may pass an object again while others are reading it. An empty, non-nil list marks it as already
	// transformed, because decoding never produces one.
	if fields := m.GetManagedFields(); fields != nil && len(fields) == 0 {
		return o, nil
	}
	m.SetManagedFields([]metav1.ManagedFieldsEntry{})
	v := reflect.ValueOf(o)
	self := objectKey{v.Type(), m.GetUID()}
	if self.uid == "" {
		return o, nil
	}
	siblingKey := objectKey{kind: self.kind}
	if owner := metav1.GetControllerOfNoCopy(m); owner != nil {
		siblingKey.uid = "of " + owner.UID
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.get(self); known.IsValid() && known.Interface().(metav1.Object).GetResourceVersion() == m.GetResourceVersion() {
		return known.Interface(), nil
	}
	if sibling := s.get(siblingKey); sibling.IsValid() {
		shareEqualMemory(v.Elem(), sibling.Elem())
	}
	e := weak.Make((*byte)(v.UnsafePointer()))
	s.prune()
	s.latestObjects[self], s.latestObjects[siblingKey] = e, e
	return o, nil
}

func (s *Objects) get(k objectKey) reflect.Value {
	p := s.latestObjects[k].Value()
	if p == nil {
		return reflect.Value{}
	}
	return reflect.NewAt(k.kind.Elem(), unsafe.Pointer(p))
}

// prune removes the entries of garbage-collected objects whenever the table has doubled in size.
func (s *Objects) prune() {
	if len(s.latestObjects) < s.pruneAtSize {
		return
	}
	live := map[objectKey]weakObjectRef{}
	for k, e := range s.latestObjects {
		if e.Value() != nil {
			live[k] = e
		}
	}
	s.latestObjects, s.pruneAtSize = live, 2*len(live)+1024
}
