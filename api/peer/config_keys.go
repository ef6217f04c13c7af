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

// checkKeys rejects a file that has an unknown key, or sets a field of t twice. Field names are case-insensitive, as in
// the first release, so logLevel and loglevel are the same key. Map keys are case-sensitive.
func checkKeys(file []byte, t reflect.Type) error {
	b, err := yamlfile.ToJSON(file)
	if err != nil {
		return err
	}
	return checkSectionKeys(b, t, "")
}

func checkSectionKeys(b []byte, t reflect.Type, prefix string) error {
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
		var field reflect.Type
		for name, f := range yamlfile.Fields(t) {
			if strings.EqualFold(name, key) {
				field = f.Type
			}
		}
		if field == nil {
			return unknownKeyError(prefix, key, t)
		}
		if err := checkSectionKeys(given[key], field, prefix+key+"."); err != nil {
			return err
		}
	}
	return nil
}

// unknownKeyError has the same words as the error for a site file.
func unknownKeyError(prefix, key string, section reflect.Type) error {
	alone, err := json.Marshal(map[string]bool{key: true})
	if err != nil {
		return err
	}
	return fmt.Errorf("%s%w", prefix, yamlfile.CheckTypes(alone, section, yamlfile.Descriptions{Strict: true}))
}
