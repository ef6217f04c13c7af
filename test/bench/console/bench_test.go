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
	outputDir, sizes, runs, window := os.Getenv("TRIPOD_BENCH"), []int{3, 1000}, 5, time.Minute
	if outputDir == "" {
		sizes, runs, window = sizes[:1], 1, 4*time.Second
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
		var times []time.Duration
		for range runs {
			began := time.Now()
			stop := s.openConsole(t, chromium, views[0].route, views[0].selector)
			times = append(times, time.Since(began))
			stop()
		}
		add("first page, first run", "ms", figure.Milliseconds(times[0]))
		add("first page, median", "ms", figure.Milliseconds(figure.Quantile(times, 0.5)))
		stopChanges := s.keepChanging(t)
		for _, view := range views {
			stop := s.openConsole(t, chromium, view.route, view.selector)
			opening := s.measureCPU(t, view.name+" opening", window/4)
			open := s.measureCPU(t, view.name, window)
			stop()
			add(view.name+": the peers in all", "% of a CPU", 100*float64(open.total)/float64(window))
			if profileDir != "" {
				add(view.name+": the console's share", "% of a CPU", 100*float64(open.console)/float64(window))
				add(view.name+": the console's share just after opening", "ms", figure.Milliseconds(opening.console))
			}
		}
		stopChanges()
	}
	must(t, figure.Publish(outputDir, "console", append(figures, figure.Load())))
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
