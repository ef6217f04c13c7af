package nodesettings

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// Values has compact JSON values by dotted key of noded.yaml, such as proxy.mode.
type Values map[string]json.RawMessage

// Changed returns the sorted keys whose values differ, or that only one side has.
func (v Values) Changed(other Values) []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(v)), maps.Keys(other))
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(key string) bool { return bytes.Equal(v[key], other[key]) })
}

// leaf is a key of Settings that is not a section.
type leaf struct {
	// site and config are the indexes of its field in Settings and in config.Config.
	site, config []int
}

var leaves = findLeaves(reflect.TypeFor[Settings](), reflect.TypeFor[config.Config](), "", leaf{})

func findLeaves(site, node reflect.Type, prefix string, parent leaf) map[string]leaf {
	found := map[string]leaf{}
	for field := range site.Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		same, _ := node.FieldByName(field.Name) // A test checks that it exists, with the same key and type.
		l := leaf{site: slices.Concat(parent.site, field.Index), config: slices.Concat(parent.config, same.Index)}
		if field.Type.Kind() == reflect.Struct {
			maps.Copy(found, findLeaves(field.Type, same.Type, prefix+key+".", l))
		} else {
			found[prefix+key] = l
		}
	}
	return found
}

// Values returns the keys that are not omitted.
func (s Settings) Values() Values {
	values := Values{}
	for key, l := range leaves {
		if field := reflect.ValueOf(s).FieldByIndex(l.site); !field.IsNil() {
			values[key], _ = json.Marshal(field.Interface()) // These types always encode.
		}
	}
	return values
}

// Resolved is what a Site means for one node.
type Resolved struct {
	Values Values `json:"values,omitempty"`
	// Overrides has the labels of the override from which a key has its value.
	Overrides map[string]string `json:"overrides,omitempty"`
}

// With returns r with the given keys as other has or omits them.
func (r Resolved) With(other Resolved, keys []string) Resolved {
	result := Resolved{Values: Values{}, Overrides: map[string]string{}}
	maps.Copy(result.Values, r.Values)
	maps.Copy(result.Overrides, r.Overrides)
	for _, key := range keys {
		delete(result.Values, key)
		delete(result.Overrides, key)
		if value, isSet := other.Values[key]; isSet {
			result.Values[key] = value
		}
		if override := other.Overrides[key]; override != "" {
			result.Overrides[key] = override
		}
	}
	return result
}

// Resolve returns the values for a node with these labels.
func (s Site) Resolve(nodeLabels map[string]string) Resolved {
	r := Resolved{Values: s.Settings.Values(), Overrides: map[string]string{}}
	for _, o := range s.Overrides {
		if !labels.ValidatedSetSelector(o.Labels).Matches(labels.Set(nodeLabels)) {
			continue
		}
		for key, value := range o.Settings.Values() {
			r.Values[key], r.Overrides[key] = value, labels.Set(o.Labels).String()
		}
	}
	return r
}

// Apply returns file, which is a parsed noded.yaml, with the values of the keys that it does not have. It fails for
// values that noded would refuse or warn about in the file.
func (v Values) Apply(file config.Config) (config.Config, error) {
	if len(v) == 0 {
		return file, nil
	}
	c := file
	for _, key := range slices.Sorted(maps.Keys(v)) {
		l, known := leaves[key]
		if !known {
			return file, fmt.Errorf("%s: this release of noded does not take the key from the site: upgrade noded", key)
		}
		if slices.Contains(file.Written, key) {
			continue
		}
		field := reflect.ValueOf(&c).Elem().FieldByIndex(l.config)
		field.SetZero() // A map or a list is shared with file.
		if err := json.Unmarshal(v[key], field.Addr().Interface()); err != nil {
			return file, fmt.Errorf("%s: %w", key, err)
		}
	}
	if err := c.Validate(); err != nil {
		return file, err
	}
	return c, nil
}

// Differing returns the sorted keys for which c has another value than v.
func (v Values) Differing(c config.Config) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v)), func(key string) bool {
		l, known := leaves[key]
		if !known {
			return false
		}
		own, _ := json.Marshal(reflect.ValueOf(c).FieldByIndex(l.config).Interface()) // These types always encode.
		return bytes.Equal(own, v[key])
	})
}
