// Package intern lets the objects in a process's informer caches share memory.
//
// Cached objects are immutable, so equal fields can share one copy. For example, the ReplicaSets of a Deployment have
// nearly the same pod template. The package also drops the managed fields, which no cache reads.
package intern

import (
	"reflect"
	"sync"
	"unsafe"
	"weak"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Objects remembers the objects with which later ones can share memory. It holds weak references. The zero value is
// ready to use, and it is safe for concurrent use.
type Objects struct {
	mu          sync.Mutex
	siblings    map[groupKey]weak.Pointer[byte] // one object of each group
	pruneAtSize int                             // the table size that triggers the next prune
}

// groupKey identifies objects that are likely to be similar. The empty name stands for all objects of the type.
type groupKey struct {
	kind reflect.Type
	name string
}

// Transform is an informer transform for built-in types. It takes ownership of a freshly decoded object, drops its
// managed fields, and shares equal fields with an object of the same owner, or else of the same type.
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
	if m.GetUID() == "" {
		return o, nil
	}
	v := reflect.ValueOf(o)
	all := groupKey{kind: v.Type()}
	group := all
	if owner := metav1.GetControllerOfNoCopy(m); owner != nil {
		group.name = string(owner.UID)
	}
	if sibling := s.sibling(group, all); sibling.IsValid() {
		shareEqualMemory(v.Elem(), sibling.Elem())
	}
	s.remember(v, group, all)
	return o, nil
}

// sibling returns the object of the first group that has one, or the zero Value.
func (s *Objects) sibling(groups ...groupKey) reflect.Value {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range groups {
		if p := s.siblings[group].Value(); p != nil {
			return reflect.NewAt(group.kind.Elem(), unsafe.Pointer(p))
		}
	}
	return reflect.Value{}
}

func (s *Objects) remember(object reflect.Value, groups ...groupKey) {
	ref := weak.Make((*byte)(object.UnsafePointer()))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prune()
	for _, group := range groups {
		s.siblings[group] = ref
	}
}

// prune removes the entries of garbage-collected objects whenever the table has doubled in size.
func (s *Objects) prune() {
	if len(s.siblings) < s.pruneAtSize {
		return
	}
	live := map[groupKey]weak.Pointer[byte]{}
	for k, e := range s.siblings {
		if e.Value() != nil {
			live[k] = e
		}
	}
	s.siblings, s.pruneAtSize = live, 2*len(live)+1024
}
