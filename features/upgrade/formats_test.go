package upgrade

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestPackageFormats_MatchControlFile(t *testing.T) {
	control, err := os.ReadFile("../../packaging/deb/control")
	must(t, err)
	for _, f := range packageFormats {
		if want := fmt.Sprintf("XB-%s: %d\n", f.controlField, f.current); !strings.Contains(string(control), want) {
			t.Errorf("packaging/deb/control lacks %q", want)
		}
	}
	if got := strings.Count(string(control), "-Format: "); got != len(packageFormats) {
		t.Errorf("got %d format fields in packaging/deb/control, want %d", got, len(packageFormats))
	}
}
