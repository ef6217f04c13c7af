package config

import (
	"encoding/json"
	"fmt"
	"slices"
)

// sections are the keys whose own keys are changed one by one.
var sections = []string{"network", "proxy", "storage", "fencing", "memorySwap", "crashLoopBackOff"}

// writtenKeys returns the sorted keys of a valid file in JSON. A key without a value does not count.
func writtenKeys(file []byte) (written []string) {
	var values map[string]json.RawMessage
	_ = json.Unmarshal(file, &values) // Parse has decoded it.
	for key, value := range values {
		switch {
		case string(value) == "null":
		case slices.Contains(sections, key):
			for _, inner := range writtenKeys(value) {
				written = append(written, key+"."+inner)
			}
		default:
			written = append(written, key)
		}
	}
	slices.Sort(written)
	return written
}

// flatten turns a configuration into its top-level keys, those of sections with
// the section before them, and their values as text.
func flatten(c Config) map[string]string {
	b, err := json.Marshal(c)
	if err != nil {
		return nil
	}
	var m map[string]any
	if err := json.Unmarshal(b, &m); err != nil {
		return nil
	}
	out := map[string]string{}
	for k, v := range m {
		if section, ok := v.(map[string]any); ok && slices.Contains(sections, k) {
			for sk, sv := range section {
				out[k+"."+sk] = fmt.Sprint(sv)
			}
			continue
		}
		out[k] = fmt.Sprint(v)
	}
	return out
}

func keys(ms ...map[string]string) []string {
	var out []string
	for _, m := range ms {
		for k := range m {
			if !slices.Contains(out, k) {
				out = append(out, k)
			}
		}
	}
	slices.Sort(out)
	return out
}
