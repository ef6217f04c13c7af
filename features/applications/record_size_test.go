package applications

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"testing"
)

func TestFits_LimitDependsOnObjectCount(t *testing.T) {
	for _, c := range []struct {
		objects, kibibytes int
		want               bool
	}{{250, 850, true}, {251, 850, false}, {251, 750, true}, {10, 910, false}} {
		var text []byte
		for i := range c.objects {
			data := make([]byte, c.kibibytes<<10/c.objects)
			_, _ = rand.Read(data)
			text = fmt.Appendf(text, "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: c%d}\ndata: {a: %q}\n", i, base64.StdEncoding.EncodeToString(data))
		}
		if err := Fits(text); (err == nil) != c.want {
			t.Errorf("got %v, want %+v", err, c)
		}
	}
}
