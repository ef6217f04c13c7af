package objects_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
	"k8s.io/apimachinery/pkg/runtime/serializer/versioning"
	kstorage "k8s.io/apiserver/pkg/storage"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
)

// A test of package apiserver compares the responses for custom resources with upstream's.

var thingKind = schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Thing"}

func customRig(t *testing.T) *rig {
	r := podRig(t)
	r.codec.Codec, r.config.Triggers, r.config.Attrs = unstructured.UnstructuredJSONScheme, nil, kstorage.DefaultNamespaceScopedAttr
	r.config.New = func() runtime.Object {
		o := &unstructured.Unstructured{}
		o.SetGroupVersionKind(thingKind)
		return o
	}
	return r
}

func (r *rig) putThing(name, spec string) int64 {
	return r.putRawValue("here/"+name, fmt.Appendf(nil,
		`{"apiVersion":"example.com/v1","kind":"Thing","metadata":{"generation":1,"labels":{"name":%q},"name":%[1]q},"spec":%s}`+"\n", name, spec))
}

func TestStoredCustom_WatchDecodesEachShapeOnce(t *testing.T) {
	plain := json.NewSerializerWithOptions(json.DefaultMetaFactory, nil, nil, json.SerializerOptions{})
	for name, c := range map[string]struct {
		encoder     runtime.Identifier
		wantDecodes int64
	}{
		"metadata":      {encoder: `{"name":"watch-embedded","target":"meta.k8s.io/v1, Kind=PartialObjectMetadata"}`, wantDecodes: 0},
		"whole objects": {encoder: versioning.NewCodec(plain, nil, nil, nil, nil, nil, thingKind.GroupVersion(), nil, "").Identifier(), wantDecodes: 2},
	} {
		t.Run(name, func(t *testing.T) {
			r := customRig(t)
			w := startWatch(t.Context(), t, r.newResource(), root, podListOptions("name", "", r.store.Revision()))
			expect := func(rev int64) {
				var event bytes.Buffer
				err := (<-w.ResultChan()).Object.(runtime.CacheableObject).CacheEncode(c.encoder, func(o runtime.Object, w io.Writer) error { return plain.Encode(o, w) }, &event)
				if want := fmt.Sprintf(`"resourceVersion":"%d"`, rev); err != nil || !bytes.Contains(event.Bytes(), []byte(want)) {
					t.Errorf("got %q and the error %v, want an object with %s", &event, err, want)
				}
			}
			for _, spec := range []string{`{"n":1}`, `{"n":2.5}`, `{"text":"a"}`, `{"text":"b"}`, `{"n":3}`} {
				expect(r.putThing("a", spec))
			}
			expect(r.remove("here/a"))
			if got := r.codec.decodeCalls.Load(); got != c.wantDecodes {
				t.Errorf("got %d decodings, want %d", got, c.wantDecodes)
			}
		})
	}
}

func TestStoredCustom_UndecodableValueEndsTheWatch(t *testing.T) {
	for _, spec := range []string{`{"n":1e999}`, `{"n":`, `{}}`} {
		r := customRig(t)
		w := startWatch(t.Context(), t, r.newResource(), root, podListOptions("", "", r.store.Revision()))
		r.putThing("a", spec)
		expectWatchEvents(t, w, "ERROR 410", watchEndedMarker)
	}
	r := customRig(t)
	r.config.Transformer = storagetesting.NewPrefixTransformer([]byte("k8s:enc:"), false)
	w := startWatch(t.Context(), t, r.newResource(), root, podListOptions("", "", r.store.Revision()))
	r.putThing("unencrypted", `{}`)
	expectWatchEvents(t, w, "ERROR 410", watchEndedMarker)
}

func TestGet_CustomResourceIsConsistentAndPrivate(t *testing.T) {
	r := customRig(t)
	var errNoQuorum error
	r.config.Fresh = func(context.Context) error { return errNoQuorum }
	things := r.newResource()
	for _, spec := range []string{"old", "new"} {
		r.putThing("a", `"`+spec+`"`)
		for range 3 {
			var got unstructured.Unstructured
			if err := things.Get(t.Context(), root+"/here/a", kstorage.GetOptions{}, &got); err != nil || got.Object["spec"] != spec {
				t.Fatalf("got %v and the error %v, want the spec %q", got, err, spec)
			}
			got.Object["spec"] = "changed by the caller"
		}
	}
	if got := r.codec.decodeCalls.Load(); got != 2 {
		t.Errorf("got %d decodings, want one for each version", got)
	}
	errNoQuorum = errors.New("no quorum")
	if err := things.Get(t.Context(), root+"/here/a", kstorage.GetOptions{}, &unstructured.Unstructured{}); !errors.Is(err, errNoQuorum) {
		t.Errorf("got the error %v, want %v", err, errNoQuorum)
	}
}

type permanentKeyTransformer struct{ value.Transformer }

func (permanentKeyTransformer) HasPermanentKey([]byte) bool { return true }

func TestEncryptedObject_IsNotPinnedWithAPermanentKey(t *testing.T) {
	r := customRig(t)
	r.config.Transformer = permanentKeyTransformer{storagetesting.NewPrefixTransformer([]byte("k8s:enc:"), false)}
	w := startWatch(t.Context(), t, r.newResource(), root, podListOptions("", "", r.store.Revision()))
	rev := r.putRawValue("here/a", []byte(`k8s:enc:{"apiVersion":"example.com/v1","kind":"Thing","metadata":{"name":"a"}}`))
	expectWatchEvents(t, w, fmt.Sprint("ADDED a ", rev))
	if got := r.config.Budget.Spent(); got != 0 {
		t.Errorf("got %d cached bytes, want 0", got)
	}
}
