package testpods

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Message is a pointer to a built-in API type.
type Message interface{ Marshal() ([]byte, error) }

func kindOf(o any) string { return reflect.TypeOf(o).Elem().Name() }

// Key returns the key of a Pod, ReplicaSet or Deployment in the store.
func Key(o metav1.Object) string {
	return "/registry/" + strings.ToLower(kindOf(o)) + "s/" + o.GetNamespace() + "/" + o.GetName()
}

// Encode returns the stored form of an object of the core API group.
func Encode(o Message) []byte { return EncodeAs("v1", o) }

// EncodeAs returns an object in the protobuf envelope that the API server accepts and stores.
func EncodeAs(apiVersion string, o Message) []byte {
	envelope := runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: apiVersion, Kind: kindOf(o)}, Raw: must(o.Marshal())}
	b := make([]byte, 4+envelope.Size())
	must(envelope.MarshalTo(b[copy(b, "k8s\x00"):]))
	return b
}

// must is for encoding built-in API types, which cannot fail.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func managedBy(manager, apiVersion, subresource string, at metav1.Time, fields []byte) metav1.ManagedFieldsEntry {
	set := &metav1.FieldsV1{}
	return metav1.ManagedFieldsEntry{Manager: manager, Operation: metav1.ManagedFieldsOperationUpdate, APIVersion: apiVersion, Time: &at,
		FieldsType: "FieldsV1", FieldsV1: must(set, set.UnmarshalJSON(fields)), Subresource: subresource}
}

// listKeys has the key fields of the lists whose items are managed separately.
var listKeys = map[string][]string{
	"containers": {"name"}, "env": {"name"}, "ports": {"containerPort", "protocol"}, "conditions": {"type"}, "podIPs": {"ip"}, "ownerReferences": {"uid"},
}

// fieldsOf approximates the managed fields of a client that wrote the given top-level fields of an object.
func fieldsOf(object any, topLevel ...string) []byte {
	all := must(runtime.DefaultUnstructuredConverter.ToUnstructured(object))
	for _, unmanaged := range []string{"name", "namespace", "uid", "generation", "creationTimestamp"} {
		delete(all["metadata"].(map[string]any), unmanaged)
	}
	set := map[string]any{}
	for _, name := range topLevel {
		set["f:"+name] = fieldSet(name, all[name])
	}
	return must(json.Marshal(set))
}

func fieldSet(name string, value any) any {
	var leaf struct{}
	switch value := value.(type) {
	case map[string]any:
		if len(value) == 0 || name == "selector" || name == "fieldRef" || name == "ownerReferences" {
			return leaf
		}
		set := map[string]any{}
		if name != "metadata" && name != "spec" && name != "status" {
			set["."] = leaf
		}
		for field, v := range value {
			set["f:"+field] = fieldSet(field, v)
		}
		return set
	case []any:
		if listKeys[name] == nil {
			return leaf
		}
		set := map[string]any{".": leaf}
		for _, item := range value {
			var key []string
			for _, field := range listKeys[name] {
				key = append(key, fmt.Sprintf("%q:%#v", field, item.(map[string]any)[field]))
			}
			set["k:{"+strings.Join(key, ",")+"}"] = fieldSet(name, item)
		}
		return set
	}
	return leaf
}
