//go:build system

package console

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/browser"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

func TestMain(m *testing.M) { plane.Main(m, false) }

// views has the costliest pages, each with an element that shows that it has its data.
var views = []struct{ name, route, selector string }{
	{"overview", "view=overview", "#verdict"},
	{"hosts", "view=hosts", "#nodes"},
	{"host", "view=host&name=" + plane.NodeName(0), "#prediction"},
	{"workloads", "view=workloads", "#workloads"},
	{"timeline", "view=timeline", "#entries"},
}

func TestBench(t *testing.T) {
	// A window of three minutes holds one run of the peers' periodic checks, whenever it starts.
	outputDir, sizes, runs, window := os.Getenv("TRIPOD_BENCH"), []int{3, 1000}, 5, 3*time.Minute
	if outputDir == "" {
		sizes, runs, window = sizes[:1], 1, 3*time.Second
	}
	if text := os.Getenv("WINDOW"); text != "" {
		var err error
		window, err = time.ParseDuration(text)
		must(t, err)
	}
	if text := os.Getenv("NODES"); text != "" {
		size, err := strconv.Atoi(text)
		must(t, err)
		sizes = []int{size}
	}
	chromium, s := browser.Start(t, browser.Options{}), newSite(t)
	must(t, s.KubectlCommand(t.Context(), t, "tripod", "console", "--help").Run()) // This builds kubectl before anything is timed.
	var figures []figure.Figure
	for _, size := range sizes {
		s.grow(t, size)
		add := func(name, unit string, value float64) {
			t.Logf("%d nodes: %s: %.2f %s", size, name, value, unit) // This keeps the results of a run that fails later.
			figures = append(figures, figure.Alone(fmt.Sprintf("%d nodes: %s", size, name), unit, value))
		}
		add("peers' CPU without a console, before", "% of a CPU", s.cpuPercent(t, "before", window))
		var times []time.Duration
		for range runs {
			began := time.Now()
			stop := s.openConsole(t, chromium, views[0].route, views[0].selector)
			times = append(times, time.Since(began))
			stop()
		}
		add("first page, first run", "ms", figure.Milliseconds(times[0]))
		add("first page, median", "ms", figure.Milliseconds(figure.Quantile(times, 0.5)))
		for _, view := range views {
			stop := s.openConsole(t, chromium, view.route, view.selector)
			add("peers' CPU with the page "+view.name, "% of a CPU", s.cpuPercent(t, view.name, window))
			stop()
		}
		add("peers' CPU without a console, after", "% of a CPU", s.cpuPercent(t, "after", window))
	}
	must(t, figure.Publish(outputDir, "console", append(figures, figure.Load())))
}

// cpuPercent measures all three peers together.
func (s *site) cpuPercent(t *testing.T, name string, window time.Duration) float64 {
	defer s.Profile(t, fmt.Sprintf("%d nodes %s", s.deployments, name), window)()
	before, began := s.CPU(t), time.Now()
	time.Sleep(window)
	return 100 * float64(s.CPU(t)-before) / float64(time.Since(began))
}

// openConsole starts the command, opens the address that it prints, and returns when the page has its data.
func (s *site) openConsole(t *testing.T, chromium browser.Browser, route, selector string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	command := s.KubectlCommand(ctx, t, "tripod", "console", "--port", "0", "#"+route)
	var stderr strings.Builder
	command.Stderr = &stderr
	stdout, err := command.StdoutPipe()
	must(t, err)
	must(t, command.Start())
	stop = func() {
		chromium.Open("about:blank")
		cancel()
		_ = command.Wait() // It was killed.
	}
	address, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		stop()
		t.Fatalf("the console printed no address: %v\n%s", err, &stderr)
	}
	chromium.Open(strings.TrimSpace(address))
	chromium.Await(fmt.Sprintf("document.querySelector(%q) !== null", selector), true)
	return stop
}
