package packaging

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

func TestUdevRules_HideVolumesAndNothingElse(t *testing.T) {
	const file = "udev/59-tripod-volumes.rules"
	install, err := os.ReadFile("deb/noded.install")
	if want := "packaging/" + file + " usr/lib/udev/rules.d/"; err != nil || !strings.Contains(string(install), want) {
		t.Fatalf("got noded.install %q and %v, want the line %q", install, err, want)
	}
	rules, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	matches := func(key, value string) bool {
		flat := strings.NewReplacer("/", ":") // udev's * matches / too
		for _, m := range regexp.MustCompile(regexp.QuoteMeta(key)+`=="([^"]*)"`).FindAllStringSubmatch(string(rules), -1) {
			for pattern := range strings.SplitSeq(m[1], "|") {
				if ok, _ := path.Match(flat.Replace(pattern), flat.Replace(value)); ok {
					return true
				}
			}
		}
		return false
	}
	for _, c := range []struct {
		key, value string
		want       bool
	}{
		{"{loop/backing_file}", "/var/lib/noded/disks/volumes/pvc-0a1b-1/disk", true},
		{"{loop/backing_file}", "/srv/volumes/machine/disk", false},
		{"{DM_LV_NAME}", "vol-pvc-0a1b", true},
		{"{DM_LV_NAME}", "vol-root", false},
	} {
		if got := matches(c.key, c.value); got != c.want {
			t.Errorf("%s %s: matched = %t, want %t", c.key, c.value, got, c.want)
		}
	}
}
