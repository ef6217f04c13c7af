//go:build system

package main

import (
	"errors"
	"fmt"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/docgen"
)

// TestManual_ConfigurationReferenceIsCurrent takes the keys and types from the Go types, and the defaults from the
// packaged files. The tests beside those types compare the packaged files with the daemons' defaults.
func TestManual_ConfigurationReferenceIsCurrent(t *testing.T) {
	tree := currentTree(t)
	configs, err := configurationTypes(tree)
	if err != nil {
		t.Fatal(err)
	}
	for file, config := range configs {
		packaged, err := os.ReadFile(filepath.Join(tree.root, "packaging/deb", file))
		if err != nil {
			t.Fatal(err)
		}
		keys := keyTypes(config)
		if site, _, _ := types.LookupFieldOrMethod(config, false, nil, "SiteConfig"); site != nil { // Package sitefile generates their page.
			for key := range keyTypes(site.Type()) {
				delete(keys, key)
			}
		}
		comparePage(t, "config-"+strings.TrimSuffix(file, ".yaml")+".md", func(page string) (string, error) {
			return fillKeyRows(page, keys, packagedDefaults(string(packaged)))
		})
	}
}

// customTypeNames has the manual's names for the types that decode themselves.
var customTypeNames = map[string]string{
	module + "api/peer.Duration":      "duration",
	module + "api/peer.Size":          "quantity",
	module + "nodeagent/config.Value": "scalar",
}

// keyTypes returns the type of each key of a configuration. A map or list of plain values is one key.
func keyTypes(config types.Type) map[string]string {
	out := map[string]string{}
	visitJSONFields(func(path, kind string, t types.Type) {
		if name, ok := customTypeNames[t.String()]; ok {
			kind = name
		} else if basic, ok := t.Underlying().(*types.Basic); ok && basic.Info()&types.IsInteger != 0 && kind == "number" {
			kind = "integer"
		} else if kind == "bool" {
			kind = "boolean"
		}
		if key, ok := strings.CutSuffix(path, ".*"); ok {
			path, kind = key, "map of "+kind+"s"
		} else if key, ok := strings.CutSuffix(path, "[]"); ok {
			path, kind = key, "list of "+kind+"s"
		}
		out[strings.TrimPrefix(path, ".")] = kind
	}, "", config, nil)
	return out
}

// commentedKeyPattern matches a key of a packaged file. Prose has one space after the #, and a key has none or an indentation.
var commentedKeyPattern = regexp.MustCompile(`(?m)^#((?:  )*)(- )?(\w+): ?(.*)$`)

// packagedDefaults returns the values that a packaged configuration file shows, by key.
func packagedDefaults(packaged string) map[string]string {
	out := map[string]string{}
	var path []string
	for _, m := range commentedKeyPattern.FindAllStringSubmatch(packaged, -1) {
		path = path[:min(len(path), len(m[1]+m[2])/2)]
		if m[2] != "" && len(path) > 0 {
			path[len(path)-1] += "[]"
		}
		path = append(path, m[3])
		out[strings.Join(path, ".")] = m[4]
	}
	return out
}

// keyTableRowPattern matches a row of a table with the columns Key, Type, Default and Description.
var keyTableRowPattern = regexp.MustCompile("(?m)^\\| `([^`]+)` \\|[^|\n]*\\|[^|\n]*\\|(.*)\\|\n")

// fillKeyRows rewrites the type and default in each row of a page. The descriptions are written by hand, and the page
// must have exactly one for each key.
func fillKeyRows(page string, keyTypes, defaults map[string]string) (string, error) {
	var errs []error
	undescribed := maps.Clone(keyTypes)
	page = keyTableRowPattern.ReplaceAllStringFunc(page, func(row string) string {
		m := keyTableRowPattern.FindStringSubmatch(row)
		key, description := m[1], strings.TrimSpace(strings.ReplaceAll(m[2], `\|`, "|"))
		if _, ok := undescribed[key]; !ok {
			errs = append(errs, fmt.Errorf("the key %s does not exist or has a second row: remove the row", key))
		}
		if description != "" {
			delete(undescribed, key)
		}
		defaultValue := ""
		if defaults[key] != "" {
			defaultValue = "`" + defaults[key] + "`"
		}
		return docgen.Row("`"+key+"`", keyTypes[key], defaultValue, description)
	})
	for _, key := range slices.Sorted(maps.Keys(undescribed)) {
		errs = append(errs, fmt.Errorf("the key %s has no description: add the row \"| `%[1]s` | | | DESCRIPTION |\" and run `make docs`", key))
	}
	return page, errors.Join(errs...)
}

func TestPackagedDefaults_FollowSectionsAndLists(t *testing.T) {
	got := packagedDefaults("# Empty: none.\n#a: 1\n#b:\n# Mode: auto\n#  c: [x, y]\n#  d:\n#  - e: \"\"\n#    f: 0\n#g: {}\n")
	want := map[string]string{"a": "1", "b": "", "b.c": "[x, y]", "b.d": "", "b.d[].e": `""`, "b.d[].f": "0", "g": "{}"}
	if !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFillKeyRows_NeedsOneDescriptionForEachKey(t *testing.T) {
	const current = "| `a` | integer | `2` | One \\| two. |\n"
	for page, want := range map[string]string{
		"| `a` | string | `1` | One \\| two. |\n": current,
		"| `a` | | | One \\| two. |\n":            current,
		"":                                        "the key a has no description",
		"| `a` | | | |\n":                         "the key a has no description",
		current + current:                         "the key a does not exist or has a second row",
		current + "| `b` | | | Text. |\n":         "the key b does not exist",
	} {
		got, err := fillKeyRows(page, map[string]string{"a": "integer"}, map[string]string{"a": "2"})
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %q, want %q", page, got, want)
		}
	}
}
