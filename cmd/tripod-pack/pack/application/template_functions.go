package application

import (
	"maps"
	"slices"
	"text/template"
	"time"

	"github.com/Masterminds/sprig/v3"
)

// repeatableFunctions returns template functions whose results are the same in all renderings of one package. Otherwise
// the time, or the salted hash of a given password, would count as a generated value, which no upgrade changes.
func repeatableFunctions() template.FuncMap {
	now, original := time.Now(), sprig.TxtFuncMap()
	bcrypt := original["bcrypt"].(func(string) string)
	htpasswd := original["htpasswd"].(func(string, string) string)
	encryptAES := original["encryptAES"].(func(string, string) (string, error))
	type call struct{ function, first, second string }
	results := map[call]string{}
	firstResult := func(c call, result string) string {
		if results[c] == "" {
			results[c] = result
		}
		return results[c]
	}
	return template.FuncMap{
		"now": func() time.Time { return now },
		// Sprig returns these in a random order, in which the calls of two renderings would not correspond.
		"keys": func(dicts ...map[string]any) []string {
			keys := []string{}
			for _, dict := range dicts {
				keys = append(keys, slices.Sorted(maps.Keys(dict))...)
			}
			return keys
		},
		"values": func(dict map[string]any) []any {
			values := []any{}
			for _, key := range slices.Sorted(maps.Keys(dict)) {
				values = append(values, dict[key])
			}
			return values
		},
		"bcrypt": func(password string) string {
			return firstResult(call{"bcrypt", password, ""}, bcrypt(password))
		},
		"htpasswd": func(user, password string) string {
			return firstResult(call{"htpasswd", user, password}, htpasswd(user, password))
		},
		"encryptAES": func(key, text string) (string, error) {
			encrypted, err := encryptAES(key, text)
			return firstResult(call{"encryptAES", key, text}, encrypted), err
		},
	}
}
