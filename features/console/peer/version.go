package peer

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"reflect"
	"time"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

// versionOf changes whenever anything but the page's time does. Hashing the JSON would encode a large page twice.
func versionOf(page consoleapi.Page) string {
	page.Time = time.Time{}
	sum := sha256.Sum256(appendValue(make([]byte, 0, 64<<10), reflect.ValueOf(&page)))
	return hex.EncodeToString(sum[:12])
}

// appendValue gives different values of one type different bytes.
func appendValue(b []byte, v reflect.Value) []byte {
	switch k := v.Kind(); {
	case k == reflect.String:
		return append(binary.AppendVarint(b, int64(v.Len())), v.String()...)
	case v.CanInt():
		return binary.AppendVarint(b, v.Int())
	case k == reflect.Bool && v.Bool():
		return append(b, 1)
	case k == reflect.Bool, k == reflect.Pointer && v.IsNil():
		return append(b, 0)
	case k == reflect.Pointer:
		return appendValue(append(b, 1), v.Elem())
	case k == reflect.Slice:
		b = binary.AppendVarint(b, int64(v.Len()))
		for i := range v.Len() {
			b = appendValue(b, v.Index(i))
		}
		return b
	case k == reflect.Struct && v.Type() == timeType:
		t, _ := reflect.TypeAssert[time.Time](v)
		return binary.AppendVarint(binary.AppendVarint(b, t.Unix()), int64(t.Nanosecond()))
	case k == reflect.Struct:
		for i := range v.NumField() {
			b = appendValue(b, v.Field(i))
		}
		return b
	}
	return fmt.Appendf(b, "%#v;", v)
}
