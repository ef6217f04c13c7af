package objectlimits

import (
	"reflect"
	"slices"
	"strings"
	"sync"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/apis/rbac"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestlimits"
)

const (
	// Joining the errors of harmlessElements short elements takes a fraction of a second.
	harmlessElements = 500
	// errorBytes is the length of a long error without its path and value.
	errorBytes = 400
	// preResizeAnnotation has a quantity that the controller of PersistentVolumes parses.
	preResizeAnnotation = "volume.alpha.kubernetes.io/pre-resize-capacity"
)

type objectSize struct {
	// elements counts list items and map entries. Only they can multiply errors.
	elements int
	// textBytes is the length of the strings, and for a custom resource also of the paths. Errors quote both.
	textBytes int

	// These are for built-in objects.
	listItems, longestMergedList, permissions int
	embeddedJSON                              [][]byte
	// hugeQuantities counts the texts that are too costly to parse, among those that are parsed as quantities after decoding.
	hugeQuantities int

	// depth is for custom resources.
	depth int
}

func (s objectSize) mayHaveCostlyErrors() bool {
	return s.elements*(s.elements*errorBytes+s.textBytes) > harmlessElements*harmlessElements*errorBytes
}

func (s objectSize) exceeds(old objectSize) bool {
	return s.elements > old.elements || s.depth > old.depth || s.textBytes > old.textBytes
}

func measure(object runtime.Object) (size objectSize) {
	switch object := object.(type) {
	case *unstructured.Unstructured:
		size.addDecoded(object.Object, 1, 0)
		return size
	case *apiextensions.CustomResourceDefinition:
		return measureCRD(object)
	case *rbac.Role:
		size.permissions = countPermissions(object)
	case *core.PersistentVolume:
		size.addQuantity(object.Annotations[preResizeAnnotation])
	}
	size.addValue(reflect.ValueOf(object))
	return size
}

// measureCRD discounts the schemas. Most have thousands of fields and are costly to validate twice, and only administrators
// can write them.
func measureCRD(crd *apiextensions.CustomResourceDefinition) (size objectSize) {
	const discount = 32
	size.addValue(reflect.ValueOf(&crd.Spec))
	size.elements, size.textBytes = size.elements/discount, size.textBytes/discount/discount
	size.addValue(reflect.ValueOf(&crd.ObjectMeta))
	size.addValue(reflect.ValueOf(&crd.Status))
	return size
}

func (s *objectSize) addDecoded(value any, depth, pathBytes int) {
	s.depth = max(s.depth, depth)
	s.textBytes += pathBytes
	switch value := value.(type) {
	case string:
		s.textBytes += len(value)
	case []any:
		s.elements += len(value)
		for _, item := range value {
			s.addDecoded(item, depth+1, pathBytes)
		}
	case map[string]any:
		s.elements += len(value)
		for key, member := range value {
			if isManagedFields := depth == 4 && key == "fieldsV1"; !isManagedFields { // No error points into them.
				s.addDecoded(member, depth+1, pathBytes+len(key))
			}
		}
	}
}

var rawExtensionType, unknownType = reflect.TypeFor[runtime.RawExtension](), reflect.TypeFor[runtime.Unknown]()

func (s *objectSize) addValue(value reflect.Value) {
	switch value.Kind() {
	case reflect.String:
		s.textBytes += value.Len()
		s.addPageSize(value)
	case reflect.Pointer, reflect.Interface:
		s.addValue(value.Elem())
	case reflect.Slice:
		if value.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		s.elements += value.Len()
		s.listItems += value.Len()
		for i := range value.Len() {
			s.addValue(value.Index(i))
		}
	case reflect.Map:
		s.elements += value.Len()
		for key, member := range value.Seq2() {
			s.addValue(key)
			s.addValue(member)
		}
	case reflect.Struct:
		s.addStruct(value)
	}
}

// addPageSize covers names such as hugepages-2Mi. Validation, the scheduler and the nodes parse their suffix.
func (s *objectSize) addPageSize(text reflect.Value) {
	var prefix string
	switch text.Type() {
	case reflect.TypeFor[core.ResourceName]():
		prefix = core.ResourceHugePagesPrefix
	case reflect.TypeFor[core.StorageMedium]():
		prefix = string(core.StorageMediumHugePagesPrefix)
	default:
		return
	}
	if size, ok := strings.CutPrefix(text.String(), prefix); ok {
		s.addQuantity(size)
	}
}

func (s *objectSize) addQuantity(text string) {
	if requestlimits.IsHugeQuantity(text) {
		s.hugeQuantities++
	}
}

func (s *objectSize) addStruct(value reflect.Value) {
	if goType := value.Type(); goType == rawExtensionType || goType == unknownType {
		text := value.FieldByName("Raw").Bytes()
		s.embeddedJSON, s.textBytes = append(s.embeddedJSON, text), s.textBytes+len(text)
		return
	}
	for i := range value.NumField() {
		field := value.Field(i)
		if field.Kind() == reflect.Slice && field.Len() > maxMergedListItems && isMergedList(value.Type().Field(i).Name) {
			s.longestMergedList = max(s.longestMergedList, field.Len())
		}
		if field.CanInterface() { // The others are the inside of a time or quantity.
			s.addValue(field)
		}
	}
}

// mergedLists has the names of the lists that patches merge. Only the versioned types say so, and admission gets the
// internal ones.
var mergedLists = sync.OnceValue(func() (names []string) {
	seen := map[reflect.Type]bool{}
	var visit func(reflect.Type)
	visit = func(goType reflect.Type) {
		for goType.Kind() == reflect.Pointer || goType.Kind() == reflect.Slice || goType.Kind() == reflect.Map {
			goType = goType.Elem()
		}
		if goType.Kind() != reflect.Struct || seen[goType] {
			return
		}
		seen[goType] = true
		for field := range goType.Fields() {
			if strings.Contains(field.Tag.Get("patchStrategy"), "merge") {
				names = append(names, field.Name)
			}
			visit(field.Type)
		}
	}
	for _, goType := range legacyscheme.Scheme.AllKnownTypes() {
		visit(goType)
	}
	return names
})

func isMergedList(name string) bool { return slices.Contains(mergedLists(), name) }
