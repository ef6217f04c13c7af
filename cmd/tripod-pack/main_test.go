package main

import (
	"strings"
	"testing"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCommands_ManifestsToBundle(t *testing.T) {
	prerequisite.Programs(t, "dpkg-deb")
	t.Chdir(pt.Dir(t, map[string]string{"app.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}"}))
	t.Setenv("SOURCE_DATE_EPOCH", "1700000000")
	run := func(line string) (string, error) {
		var out strings.Builder
		c := root()
		c.SetOut(&out)
		c.SetArgs(strings.Fields(line))
		err := c.ExecuteContext(t.Context())
		return strings.TrimSpace(out.String()), err
	}
	fingerprint, err := run("key k")
	pt.Must(t, err)
	deb, err := run("application --name shop --version 1.0 -o debs app.yaml")
	pt.Must(t, err)
	output, err := run("bundle --key k -o site.tar " + deb)
	pt.Must(t, err)
	if len(fingerprint) != 40 || !strings.HasSuffix(output, fingerprint) {
		t.Errorf("got fingerprint %q and output %s, want the same 40 digits in both", fingerprint, output)
	}
	if list := pt.Run(t, "tar", "--utc", "-tvf", "site.tar"); !strings.Contains(list, "2023-11-14 22:13 site/shop_1.0_all.deb") {
		t.Errorf("want the package with the date of SOURCE_DATE_EPOCH, got:\n%s", list)
	}
	for line, want := range map[string]string{"bundle " + deb: "--key FILE", "bundle --key k -o site.tar.gz " + deb: "not compressed", "application app.yaml": "--name and --version", "key k": "never overwritten"} {
		_, err := run(line)
		pt.Refused(t, err, want)
	}
}
