package crdcodec

import (
	"math/rand"
	"reflect"
	goruntime "runtime"
	"runtime/debug"
	"testing"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	crdfuzzer "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/fuzzer"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1beta1"
	"k8s.io/apimachinery/pkg/api/apitesting/fuzzer"
	metafuzzer "k8s.io/apimachinery/pkg/apis/meta/fuzzer"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

type countingCodec struct {
	runtime.Codec
	decodes int
}

func (c *countingCodec) Decode(data []byte, defaults *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	c.decodes++
	return c.Codec.Decode(data, defaults, into)
}

func TestDecode_EqualsUpstreamAndDecodesOnce(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection forgets the results.
	scheme := runtime.NewScheme()
	install.Install(scheme)
	codecs, random := serializer.NewCodecFactory(scheme), rand.New(rand.NewSource(86))
	upstream, filler := codecs.LegacyCodec(v1beta1.SchemeGroupVersion), fuzzer.FuzzerFor(fuzzer.MergeFuzzerFuncs(metafuzzer.Funcs, crdfuzzer.Funcs), random, codecs)
	counter := &countingCodec{Codec: upstream}
	c := &codec{Codec: counter}
	for i := range 200 {
		var crd apiextensions.CustomResourceDefinition
		filler.Fill(&crd)
		data, err := runtime.Encode(upstream, &crd)
		if err != nil {
			t.Fatal(err)
		}
		for range 4 {
			var into, upstreamInto runtime.Object
			if random.Intn(2) == 0 {
				into, upstreamInto = &apiextensions.CustomResourceDefinition{}, &apiextensions.CustomResourceDefinition{}
			}
			want, wantKind, err := upstream.Decode(data, nil, upstreamInto)
			if err != nil {
				t.Fatal(err)
			}
			got, kind, err := c.Decode(data, nil, into)
			if err != nil || !reflect.DeepEqual(got, want) || *kind != *wantKind || into != nil && got != into {
				t.Fatalf("CRD %d: got %#v and the error %v, want %#v", i, got, err, want)
			}
			owned := got.(*apiextensions.CustomResourceDefinition) // The next reader must not see these changes.
			owned.ResourceVersion = "changed"
			clear(owned.Spec.Versions)
			clear(owned.Labels)
		}
		if counter.decodes != i+1 {
			t.Fatalf("got %d decodes of %d CRDs, want one for each", counter.decodes, i+1)
		}
		if i%50 == 0 {
			if goruntime.GC(); c.find(data) != nil {
				t.Fatal("a result has survived a collection, want its memory freed")
			}
		}
	}
	for range 2 {
		if _, _, err := c.Decode([]byte(`{"kind":`), nil, nil); err == nil {
			t.Error("got no error for damaged data, want one")
		}
	}
}
