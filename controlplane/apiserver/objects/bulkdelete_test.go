package objects_test

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/request"
	kstorage "k8s.io/apiserver/pkg/storage"
)

func TestGetList_OnlyTheFinalizerOfALargeCRDGetsBareNames(t *testing.T) {
	r := podRig(t)
	for i := range 9 {
		r.putRawValue(fmt.Sprint("here/", i), fmt.Appendf(nil,
			`{"apiVersion":"example.com/v1","kind":"Thing","metadata":{"namespace":"here","name":"%d","labels":{"padding":%q}}}`, i, strings.Repeat("x", 1<<20)))
	}
	r.config.Triggers, r.config.Attrs, r.config.Codec = nil, kstorage.DefaultNamespaceScopedAttr, unstructured.UnstructuredJSONScheme
	r.config.New = func() runtime.Object { return &unstructured.Unstructured{} }
	things := r.newResource()
	for _, c := range []struct {
		verb, field string // The finalizer has no verb.
		wantLabels  int
	}{{"", "", 0}, {"", "metadata.name!=8,metadata.name!=7", 1}, {"deletecollection", "", 1}, {"list", "", 1}} {
		var list unstructured.UnstructuredList
		ctx := t.Context()
		if c.verb != "" {
			ctx = request.WithRequestInfo(ctx, &request.RequestInfo{Verb: c.verb})
		}
		options := podListOptions("", c.field, 0)
		options.Predicate.GetAttrs = r.config.Attrs
		if err := things.GetList(ctx, root, options, &list); err != nil {
			t.Fatal(err)
		}
		if got := list.Items[0]; got.GetNamespace() != "here" || got.GetName() != "0" || len(got.GetLabels()) != c.wantLabels {
			t.Errorf("%+v: got %s/%s with %d labels", c, got.GetNamespace(), got.GetName(), len(got.GetLabels()))
		}
	}
}
