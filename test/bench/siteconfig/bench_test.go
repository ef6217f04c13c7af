//go:build system

package siteconfig

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/hollow"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

func TestMain(m *testing.M) { plane.Main(m, false) }

const exitDrift = 2

func TestBench(t *testing.T) {
	outputDir, sizes, runs := os.Getenv("TRIPOD_BENCH"), []int{3, 300}, 11
	if outputDir == "" {
		sizes, runs = sizes[:1], 1
	}
	p := plane.OursWithDefaults(t, 3, siteKeys(t))
	nodes := newNodes(t, p)
	file := exportSiteFile(t, p)
	var figures []figure.Figure
	for _, size := range sizes {
		must(t, nodes.Register(t.Context(), size))
		must(t, nodes.Start(t.Context(), 0))
		timeCommand(t, p, 0, "config", "apply", file.path, "--yes") // This waits until the new nodes have reported.
		for _, m := range measurements(t, p, file) {
			var times []time.Duration
			for range runs {
				times = append(times, m.run())
			}
			name := fmt.Sprintf("%d nodes: %s", size, m.name)
			figures = append(figures,
				figure.Alone(name+", median", "ms", figure.Milliseconds(figure.Quantile(times, 0.5))),
				figure.Alone(name+", maximum", "ms", figure.Milliseconds(figure.Quantile(times, 1))))
		}
	}
	must(t, figure.Publish(outputDir, "site-file", append(figures, figure.Load())))
}

// measurement runs a command once, and returns its wall time. It leaves the site equal to the file.
type measurement struct {
	name string
	run  func() time.Duration
}

func measurements(t *testing.T, p *plane.Plane, file *siteFile) []measurement {
	diff := func(wantExit int) time.Duration { return timeCommand(t, p, wantExit, "config", "diff", file.path) }
	apply := func() time.Duration { return timeCommand(t, p, 0, "config", "apply", file.path, "--yes") }
	applyChange := func(change func(*testing.T)) time.Duration {
		change(t)
		diff(exitDrift)
		took := apply()
		diff(0)
		return took
	}
	return []measurement{
		{"diff without drift", func() time.Duration { return diff(0) }},
		{"diff with drift", func() time.Duration {
			file.changeBackupKeep(t)
			took := diff(exitDrift)
			apply()
			return took
		}},
		{"export", func() time.Duration {
			return timeCommand(t, p, 0, "config", "export", "--dir", filepath.Join(t.TempDir(), "site"))
		}},
		{"apply of a backup key", func() time.Duration { return applyChange(file.changeBackupKeep) }},
		{"apply of a node key", func() time.Duration { return applyChange(file.changeLogLevel) }},
	}
}

func timeCommand(t *testing.T, p *plane.Plane, wantExit int, args ...string) time.Duration {
	t.Helper()
	command := p.Controld(t.Context(), args...)
	began := time.Now()
	out, err := command.CombinedOutput()
	took := time.Since(began)
	if got := command.ProcessState.ExitCode(); got != wantExit {
		t.Fatalf("controld %v: got the exit code %d (%v), want %d\n%s", args, got, err, wantExit, out)
	}
	return took
}

// exportSiteFile returns the site's own export, with settings for the nodes added and applied.
func exportSiteFile(t *testing.T, p *plane.Plane) *siteFile {
	plane.Await(t, "the site has adopted the peers' settings", func(ctx context.Context) error {
		if out, err := p.Controld(ctx, "config", "export").CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	dir := filepath.Join(t.TempDir(), "site")
	timeCommand(t, p, 0, "config", "export", "--dir", dir)
	file := readSiteFile(t, filepath.Join(dir, "site.yaml"))
	file.changeLogLevel(t)
	timeCommand(t, p, 0, "config", "apply", file.path, "--yes")
	return file
}

// newNodes returns simulated nodes that follow the node feed, on which they get the site's settings.
func newNodes(t *testing.T, p *plane.Plane) *hollow.Cluster {
	p.AnswerNodeProbes(t, testpods.NodeNetwork)
	trust, err := rest.TLSConfigFor(p.Config(t))
	must(t, err)
	config := hollow.Config{Behavior: hollow.Noded, Roots: trust.RootCAs, Certificate: p.NodeCertificates(t), OnSettings: reportSettings}
	for i := range p.Peers() {
		config.Servers = append(config.Servers, strings.TrimPrefix(p.Spread(i), "https://"))
	}
	return hollow.New(t.Context(), config)
}

// reportSettings returns the patch with which a node that no override selects reports that it has applied its values.
func reportSettings(s nodefeed.Settings) []byte {
	if s.Nodes == nil || s.Security == nil {
		return nil
	}
	site, err := nodesettings.Decode(*s.Nodes)
	if err != nil {
		return nil // The command then names the silent nodes.
	}
	report := fmt.Sprintf(`{"digest":%q}`, site.Resolve(nil).Values.Digest())
	hardened, _ := json.Marshal(security.NodeReport{Settings: s.Security.Settings}) // It has only text and numbers.
	return fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q,%q:%q}}}`, nodesettings.ReportAnnotation, report, security.NodeAnnotation, hardened)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
