package objects

import (
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/store"
)

// version is an object at one revision: the stored bytes and the representations derived from them.
type version struct {
	// stored may hold the value compressed. The expanded value is never kept.
	stored *store.Version
	// rev is the resource version. It equals stored.ModRevision, except in a DELETED event.
	rev int64
	// attributes is nil until the version has been read.
	attributes atomic.Pointer[attributes]
	// verifiedAPIVersion is the API version in which decoding and re-encoding the value changed only the resource version, or nil
	// if that is not verified. size is the encoded size in that case, so that a list's length can be computed without
	// reading the bytes.
	verifiedAPIVersion atomic.Pointer[string]
	size               atomic.Int32
	// unreadable is true if the last decoding failed. Earlier ones may have succeeded, for example before an encryption
	// key was removed.
	unreadable atomic.Bool

	mu         sync.Mutex
	superseded bool // a newer version exists, so only the result of a conversion webhook is cached
	cached     []*representation
	uncached   weak.Pointer[uncachedRepresentations]
}

func newVersion(s *store.Version) *version { return &version{stored: s, rev: s.ModRevision()} }

func newSupersededVersion(s *store.Version, rev int64) *version {
	return &version{stored: s, rev: rev, superseded: true}
}

// valueBuffers holds buffers into which stored values are expanded for a short time.
var valueBuffers = sync.Pool{New: func() any { return new([]byte) }}

// storedIn reports whether the stored bytes are verified to be the encoding in apiVersion.
func (v *version) storedIn(apiVersion string) bool {
	in := v.verifiedAPIVersion.Load()
	return in != nil && *in == apiVersion
}

// uncachedRepresentations holds the uncached representations of a version. It lives until the next garbage collection, or for as long
// as one of them is referenced.
type uncachedRepresentations struct{ entries []*representation }

// representation is a version in encoded or decoded form. It is computed once and is immutable.
type representation struct {
	name   string
	bytes  []byte
	object runtime.Object

	owner *uncachedRepresentations // nil if the representation is cached
	once  sync.Once
	err   error

	chargedBytes   int64       // bytes charged to the budget
	pinned         bool        // no sweep frees it
	usedSinceSweep atomic.Bool // used since the last sweep
}

// representation returns the named representation, and calls fill to compute it if it does not exist.
func (v *version) representation(name string, fill func(*representation) error) (*representation, error) {
	v.mu.Lock()
	if f := findByName(v.cached, name); f != nil {
		v.mu.Unlock()
		f.usedSinceSweep.Store(true)
		return f, nil
	}
	s := v.uncached.Value()
	if s == nil {
		s = &uncachedRepresentations{}
		v.uncached = weak.Make(s)
	}
	f := findByName(s.entries, name)
	if f == nil {
		f = &representation{name: name, owner: s}
		s.entries = append(s.entries, f)
	}
	v.mu.Unlock()
	f.once.Do(func() {
		f.err = errPanicked // concurrent callers see this if fill panics
		defer func() {
			if f.err != nil { // do not keep errors: a webhook or KMS plugin may have recovered by the next call
				v.mu.Lock()
				defer v.mu.Unlock()
				s.entries = slices.DeleteFunc(s.entries, func(other *representation) bool { return other == f })
			}
		}()
		f.err = fill(f)
	})
	return f, f.err
}

func findByName(entries []*representation, name string) *representation {
	for _, f := range entries {
		if f.name == name {
			return f
		}
	}
	return nil
}
