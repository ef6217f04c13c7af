package podtable

import (
	"hash/maphash"
	"runtime"
	"sync"
	"weak"
)

// digest identifies an encoding. It has 128 bits and random seeds, so collisions need no handling.
type digest [2]uint64

var digestSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// sharedValues decodes each distinct encoding once, and forgets the result when nothing else refers to it.
type sharedValues[T any] struct {
	mu     sync.Mutex
	values map[digest]weak.Pointer[T]
}

func (s *sharedValues[T]) get(encoded []byte, decode func(*T, []byte) error) (*T, error) {
	key := digest{maphash.Bytes(digestSeeds[0], encoded), maphash.Bytes(digestSeeds[1], encoded)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if value := s.values[key].Value(); value != nil {
		return value, nil
	}
	value := new(T)
	if err := decode(value, encoded); err != nil {
		return nil, err
	}
	if s.values == nil {
		s.values = map[digest]weak.Pointer[T]{}
	}
	s.values[key] = weak.Make(value)
	runtime.AddCleanup(value, s.forget, key)
	return value, nil
}

func (s *sharedValues[T]) forget(key digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.values[key].Value() == nil { // Otherwise the same encoding has been decoded again.
		delete(s.values, key)
	}
}
