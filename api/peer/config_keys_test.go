package peer

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// In every section, the error for an unknown key names it in full, and offers a valid one. Keys that the decoder accepts,
// in another case or without a value, are not blamed.
func TestProperty_UnknownKeyIsExplained(t *testing.T) {
	property.Check(t, 10, func(t *rapid.T) {
		for section, field := range yamlfile.Fields(reflect.TypeFor[Config]()) {
			if field.Type.Kind() != reflect.Struct {
				continue
			}
			var keys []string
			for key := range yamlfile.Fields(field.Type) {
				keys = append(keys, key)
			}
			valid := rapid.SampledFrom(keys).Draw(t, "valid key")
			unknown := rapid.OneOf(rapid.Just(valid), rapid.StringMatching(`[a-z]{1,12}`)).Draw(t, "unknown key") + "_"
			section = rapid.SampledFrom([]string{section, strings.ToUpper(section)}).Draw(t, "section")
			_, _, err := ParseConfigKeys("file", fmt.Appendf(nil, "APIPORT: 6443\nAUDITLOG:\n%s: {%s: x}", section, unknown))
			advice, isNamed := strings.CutPrefix(fmt.Sprint(err), "file: "+section+"."+unknown+": unknown key: ")
			offersKey := false
			for _, key := range keys {
				offersKey = offersKey || strings.Contains(advice, " "+key)
			}
			if !isNamed || !offersKey {
				t.Fatalf("got %v, want an error that names %s.%s and one of %q", err, section, unknown, keys)
			}
		}
	})
}

func TestParseConfigKeys_ListsTheKeysOfAChannel(t *testing.T) {
	const want = "file: notifyWebhook.token: unknown key: check its indentation, or use one of urlFile, caFile"
	if _, _, err := ParseConfigKeys("file", []byte("notifyWebhook: {token: s3cret}")); err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
}
