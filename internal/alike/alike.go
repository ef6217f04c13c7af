// Package alike has the caches of a process share what their objects have in common.
//
// A peer holds each pod for the API's authorization and, while it leads, for its scheduler and controllers. Objects in such
// caches are never changed, so that one can stand for all that are equal, and so can its parts: the pods of a Deployment
// differ in names, addresses and times, and have the same containers, tolerations and labels.
package alike

import (
	"reflect"
	"sync"
	"unsafe"
	"weak"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Objects remembers objects while somebody else holds them. Its zero value is ready.
type Objects struct {
	mu sync.Mutex
	// newest has the last version of each object, and the last dependent of each owner; without a UID, of none.
	newest map[key]entry
	tidyAt int // the size at which entries are looked for whose object is gone
}

type key struct {
	kind reflect.Type
	uid  types.UID
}

type entry = weak.Pointer[byte]

// Transform is one for informers of built-in types. It takes over an object that was just decoded, and returns it without its managed fields,
// which no cache reads, and made of the parts of its like; or the one that is known already at that resource version.
func (s *Objects) Transform(o any) (any, error) {
	m, ok := o.(metav1.Object)
	if !ok {
		return o, nil
	}
	// An informer may hand an object in again, which others read by then. Decoding never gives an empty list.
	if fields := m.GetManagedFields(); fields != nil && len(fields) == 0 {
		return o, nil
	}
	m.SetManagedFields([]metav1.ManagedFieldsEntry{})
	v := reflect.ValueOf(o)
	self := key{v.Type(), m.GetUID()}
	if self.uid == "" {
		return o, nil
	}
	family := key{kind: self.kind}
	if owner := metav1.GetControllerOfNoCopy(m); owner != nil {
		family.uid = "of " + owner.UID
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.get(self); known.IsValid() && known.Interface().(metav1.Object).GetResourceVersion() == m.GetResourceVersion() {
		return known.Interface(), nil
	}
	if like := s.get(family); like.IsValid() {
		share(v.Elem(), like.Elem())
	}
	e := weak.Make((*byte)(v.UnsafePointer()))
	s.tidy()
	s.newest[self], s.newest[family] = e, e
	return o, nil
}

func (s *Objects) get(k key) reflect.Value {
	p := s.newest[k].Value()
	if p == nil {
		return reflect.Value{}
	}
	return reflect.NewAt(k.kind.Elem(), unsafe.Pointer(p))
}

// tidy forgets what is gone, each time that the entries have become twice as many.
func (s *Objects) tidy() {
	if len(s.newest) < s.tidyAt {
		return
	}
	left := map[key]entry{}
	for k, e := range s.newest {
		if e.Value() != nil {
			left[k] = e
		}
	}
	s.newest, s.tidyAt = left, 2*len(left)+1024
}
