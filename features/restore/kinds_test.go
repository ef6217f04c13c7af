package restore

import (
	"reflect"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
)

// A kind is stored in namespaces if its typed client takes a namespace and has a Get method.
func TestBuiltinKinds_EachHasADecision(t *testing.T) {
	found := map[string]bool{kindNamespace: true}
	for group := range reflect.TypeFor[kubernetes.Interface]().Methods() {
		if group.Name == "Discovery" || group.Name == "ExtensionsV1beta1" { // That group is no longer served.
			continue
		}
		for resource := range group.Type.Out(0).Methods() {
			get, isStored := resource.Type.Out(0).MethodByName("Get")
			if resource.Type.NumIn() != 1 || !isStored {
				continue
			}
			kinds, _, err := scheme.Scheme.ObjectKinds(reflect.New(get.Type.Out(0).Elem()).Interface().(runtime.Object))
			if err != nil {
				t.Fatal(err)
			}
			found[kinds[0].GroupKind().String()] = true
		}
	}
	for kind := range found {
		if _, hasRule := builtinKinds[kind]; hasRule == slices.Contains(transientKinds, kind) {
			t.Errorf("%s must be in either builtinKinds or transientKinds: decide what controllers, allocators and admission plugins do with a restored one", kind)
		}
	}
	if got := len(builtinKinds) + len(transientKinds); got != len(found) {
		t.Errorf("got decisions for %d kinds, want them for the %d kinds %v", got, len(found), found)
	}
}
