//go:build system

package wide

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testseed"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

var (
	outputDir = os.Getenv("TRIPOD_BENCH")
	smoke     = outputDir == ""
	// compared is false if Tripod runs alone. A profiled controld does not encrypt Secrets, so its ratios would mislead.
	compared = !smoke && !plane.Profiling() && os.Getenv("TRIPOD_BENCH_PEER") != "none"
)

// serverBaselines run also when TRIPOD_BENCH_PEER replaces upstream's control plane.
const serverBaselines = "CoreDNS or docker-registry"

func TestMain(m *testing.M) {
	if args := os.Args[1:]; len(args) == 4 && args[0] == serveDNSCommand {
		fmt.Fprintln(os.Stderr, serveDNS(context.Background(), args[1], args[2], args[3]))
		os.Exit(1)
	}
	tools := []plane.Tool{plane.Kubectl, plane.Helm}
	if compared {
		tools = append(tools, plane.Etcdctl, plane.Etcdutl, plane.CoreDNS, plane.DockerRegistry)
	}
	plane.Main(m, compared, tools...)
}

func TestBench(t *testing.T) {
	var api, commands, servers results
	// This part has control planes of its own, because its memory figures must not depend on the other cases.
	t.Run("100 CRDs", func(t *testing.T) { measureCRDs(t, startSides(t), &api) })
	api.finishProcesses()

	sides := startSides(t)
	for _, s := range sides {
		s.installFixtures(t)
	}
	// The commands come first, while both stores have the same history. Later, the faster side's snapshots would be larger.
	for _, c := range commandCases() {
		t.Run(c.name(), func(t *testing.T) { commands.measure(t, sides, c) })
	}
	for _, c := range apiCases() {
		t.Run(c.name(), func(t *testing.T) { api.measure(t, sides, c) })
	}
	api.finishProcesses()
	for _, c := range append(registryCases(), dnsCase()) {
		t.Run(c.name(), func(t *testing.T) { servers.measure(t, sides, c) })
		servers.finishProcesses()
	}
	if smoke {
		return
	}
	publish(t, "wide-servers-wall", "DNS and the registry: wall time of an operation", serverBaselines, servers.wall)
	publish(t, "wide-servers", "DNS and the registry", serverBaselines, servers.main)
	publish(t, "wide-wall", "Wide benchmark: wall time of an operation", "upstream's control plane", api.wall)
	publish(t, "wide-commands", "Wall time of controld commands", "the baseline command", commands.main)
	publish(t, "wide", "Wide benchmark", "upstream's control plane", api.main)
}

func apiCases() []benchCase {
	return slices.Concat(writeCases(), readCases(), watchCases(), webhookCases(), accessCases(), discoveryCases(),
		kubectlCases(), []benchCase{helmCase(), namespaceCase()})
}

// sized returns full in a measured run, and a small number in the smoke test.
func sized(full int) int {
	if smoke {
		return min(full, 6)
	}
	return full
}

// publish prints a table. It also writes the file, unless the run has failed or was profiled.
func publish(t *testing.T, file, title, other string, figures []figure.Figure) {
	if len(figures) == 0 {
		return
	}
	if os.Getenv("TRIPOD_BENCH_PEER") != "" && other != serverBaselines {
		other = "another build"
	}
	dir := outputDir
	if t.Failed() || plane.Profiling() {
		dir = ""
	}
	must(t, figure.Report{
		Title: title, Other: other, Figures: figure.WorstFirst(append(figures, figure.Load())),
		Source: fmt.Sprintf("Written by one run of `make bench NAME=wide SEED=%d`.", testseed.Get(t)),
	}.Publish(dir, file))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
