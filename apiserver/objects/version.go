package objects

import (
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"k8s.io/apimachinery/pkg/runtime"
)

// version is an object at a revision: the store's bytes, and what has been made of them.
type version struct {
	kv *mvccpb.KeyValue
	// rev is the resource version. It is that of kv, but in the event of a deletion.
	rev int64
	// attributes is nil until the version has been decoded.
	attributes atomic.Pointer[attributes]
	// unreadable says that the last try to decode it failed, whatever earlier ones did: a key may have been taken away.
	unreadable atomic.Bool
	// asStored is the API version in which decoding and encoding kv's value was seen to change nothing but the resource
	// version, or nil. size is that of the object then, here so that a list can be measured without a look at its bytes.
	asStored atomic.Pointer[string]
	size     atomic.Int32

	mu      sync.Mutex
	passed  bool // a later version has come, so that nothing is kept
	kept    []*form
	passing weak.Pointer[scratch]
}

func newVersion(kv *mvccpb.KeyValue) *version { return &version{kv: kv, rev: kv.ModRevision} }

// storedIn says whether the stored bytes are known to be those of an API version.
func (v *version) storedIn(apiVersion string) bool {
	in := v.asStored.Load()
	return in != nil && *in == apiVersion
}

// scratch has the forms of a version that are not kept. It lives until the next collection of garbage, or for as long as
// somebody holds one of them.
type scratch struct{ forms []*form }

// form is something that was made of a version, once: bytes or an object. Neither is ever changed.
type form struct {
	name   string
	bytes  []byte
	object runtime.Object

	in   *scratch // nil: it is kept
	once sync.Once
	err  error

	cost   int64       // to the budget
	pinned bool        // no sweep frees it
	used   atomic.Bool // since the budget last looked
}

// form gives the one of a name, and has fill make it if there is none.
func (v *version) form(name string, fill func(*form) error) (*form, error) {
	v.mu.Lock()
	if f := named(v.kept, name); f != nil {
		v.mu.Unlock()
		f.used.Store(true)
		return f, nil
	}
	s := v.passing.Value()
	if s == nil {
		s = &scratch{}
		v.passing = weak.Make(s)
	}
	f := named(s.forms, name)
	if f == nil {
		f = &form{name: name, in: s}
		s.forms = append(s.forms, f)
	}
	v.mu.Unlock()
	f.once.Do(func() {
		f.err = errPanicked // which those who wait see, if fill does not return
		defer func() {
			if f.err != nil { // a webhook or a KMS may be back for the next who asks
				v.mu.Lock()
				defer v.mu.Unlock()
				s.forms = slices.DeleteFunc(s.forms, func(other *form) bool { return other == f })
			}
		}()
		f.err = fill(f)
	})
	return f, f.err
}

func named(forms []*form, name string) *form {
	for _, f := range forms {
		if f.name == name {
			return f
		}
	}
	return nil
}
