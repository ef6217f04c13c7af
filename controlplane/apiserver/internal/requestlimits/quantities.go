package requestlimits

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/kubernetes/pkg/api/legacyscheme"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// anyKey stands in a path for each key of a map.
const anyKey = "*"

// quantityPaths has the keys that lead to each quantity of any built-in kind, because a body can name another kind than its
// route expects.
var quantityPaths = sync.OnceValue(func() [][]string {
	found := map[string][]string{}
	for kind, goType := range legacyscheme.Scheme.AllKnownTypes() {
		if kind.Version != runtime.APIVersionInternal {
			findQuantities(goType, nil, nil, found)
		}
	}
	return slices.Collect(maps.Values(found))
})

func findQuantities(goType reflect.Type, path []string, parents []reflect.Type, found map[string][]string) {
	switch kind := goType.Kind(); {
	case goType == reflect.TypeFor[resource.Quantity]():
		found[strings.Join(path, ".")] = slices.Clone(path)
	case kind == reflect.Pointer || kind == reflect.Slice:
		findQuantities(goType.Elem(), path, parents, found)
	case kind == reflect.Map:
		findQuantities(goType.Elem(), append(path, anyKey), parents, found)
	case kind == reflect.Struct && !slices.Contains(parents, goType):
		for field := range goType.Fields() {
			fieldPath := path
			if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
				fieldPath = append(path, name)
			}
			findQuantities(field.Type, fieldPath, append(parents, goType), found)
		}
	}
}

// quantitiesBelow returns the rest of the path of each quantity that is at or below path.
func quantitiesBelow(path []string) (rests []string) {
	for _, quantity := range quantityPaths() {
		if len(quantity) < len(path) {
			continue
		}
		if slices.EqualFunc(quantity[:len(path)], path, func(want, key string) bool { return want == key || want == anyKey }) {
			rests = append(rests, strings.Join(quantity[len(path):], "."))
		}
	}
	return rests
}

// checkQuantities refuses the huge numbers that would be parsed as quantities. Their paths start at parent.
func checkQuantities(parent []string, shape inputlimit.Shape) error {
	if len(shape.HugeNumbers) == inputlimit.MaxHugeNumbers {
		return apierrors.NewRequestEntityTooLargeError("it has 1000 or more values that look like huge numbers: make the object smaller")
	}
	for _, path := range shape.HugeNumbers {
		if len(quantitiesBelow(slices.Concat(parent, path))) > 0 {
			return inputlimit.ErrHugeQuantity
		}
	}
	return nil
}

// checkMovedQuantities refuses to turn other text into a quantity, because the text of a stored object may be a huge number.
func checkMovedQuantities(from, to []string) error {
	sources := quantitiesBelow(from)
	for _, rest := range quantitiesBelow(to) {
		if !slices.Contains(sources, rest) {
			return apierrors.NewBadRequest("a JSON patch can move or copy only quantities to the place of quantities: use add or replace")
		}
	}
	return nil
}

// IsHugeQuantity reports whether text would be too costly to parse as a quantity.
func IsHugeQuantity(text string) bool {
	quoted, err := json.Marshal(text)
	if err != nil {
		return true
	}
	shape, err := inputlimit.Request.MeasureJSON(quoted)
	return err != nil || len(shape.HugeNumbers) > 0
}
