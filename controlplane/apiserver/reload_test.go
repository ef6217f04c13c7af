package apiserver_test

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestReload_FilePastALimitDoesNotReachUpstream(t *testing.T) {
	for _, file := range start(t).server.ReloadedFiles() {
		replace := func(content []byte) {
			if err := os.WriteFile(file.Source+".next", content, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Rename(file.Source+".next", file.Source); err != nil {
				t.Fatal(err)
			}
		}
		valid, err := os.ReadFile(file.Source)
		if err != nil {
			t.Fatal(err)
		}
		replace([]byte(testyaml.Aliases()))
		if _, err := file.Update(); err == nil || !strings.Contains(err.Error(), testyaml.Expands) {
			t.Errorf("%s: got %v, want a refusal with %q", file.Source, err, testyaml.Expands)
		}
		if got, err := os.ReadFile(file.Upstream); err != nil || !bytes.Equal(got, valid) {
			t.Errorf("%s: got %d bytes and %v from the file that upstream reads, want the previous configuration", file.Source, len(got), err)
		}
		replace(valid)
	}
}

func TestReload_StaticManifestPastALimitIsNotLoaded(t *testing.T) {
	c := start(t)
	const emptyList = "apiVersion: v1\nkind: List\nitems: []\n"
	for plugin := range apiserver.StaticManifestPlugins {
		for _, step := range []struct{ text, wantStatus string }{
			{text: emptyList, wantStatus: "success"},
			{text: emptyList + "# " + strings.Repeat("x", 17<<20) + "\n", wantStatus: "failure"},
			{text: "", wantStatus: "success"},
		} {
			before := countStaticReloads(t, c, plugin, step.wantStatus)
			if err := c.outside.write(plugin+"/a.yaml", step.text); err != nil {
				t.Fatal(err)
			}
			poll.Until(t, within, fmt.Sprintf("%s reports a %s for %d bytes", plugin, step.wantStatus, len(step.text)), func() bool {
				return countStaticReloads(t, c, plugin, step.wantStatus) > before
			}, poll.Every(200*time.Millisecond))
		}
	}
}

func countStaticReloads(t *testing.T, c *cluster, plugin, status string) (count int) {
	t.Helper()
	metrics, err := c.admin(t).RESTClient().Get().AbsPath("/metrics").DoRaw(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	series := regexp.MustCompile(fmt.Sprintf(`_automatic_reloads_total\{.*plugin=%q,status=%q\} (\d+)`, plugin, status))
	match := series.FindSubmatch(metrics)
	if match == nil {
		return 0
	}
	count, err = strconv.Atoi(string(match[1]))
	if err != nil {
		t.Fatal(err)
	}
	return count
}
