package peer

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// checkDuplicateKeys rejects a file that sets a field of t twice. Field names are case-insensitive, as in the first
// release, so logLevel and loglevel are the same key. Map keys are case-sensitive.
func checkDuplicateKeys(file []byte, t reflect.Type) error {
	b, err := yamlfile.ToJSON(file)
	if err != nil {
		return err
	}
	return checkDuplicateFields(b, t, "")
}

func checkDuplicateFields(b []byte, t reflect.Type, prefix string) error {
	given := map[string]json.RawMessage{}
	if t.Kind() != reflect.Struct || json.Unmarshal(b, &given) != nil {
		return nil
	}
	first := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		low := strings.ToLower(key)
		if other, ok := first[low]; ok {
			return fmt.Errorf("%s%s and %s%s are the same key: keep one of them", prefix, other, prefix, key)
		}
		first[low] = key
		for _, f := range reflect.VisibleFields(t) {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); strings.EqualFold(name, key) {
				if err := checkDuplicateFields(given[key], f.Type, prefix+key+"."); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
