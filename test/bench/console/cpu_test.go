//go:build system

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"
)

// profileDir is where Plane.Profile writes, or empty.
var profileDir = os.Getenv("TRIPOD_BENCH_PROFILES")

// cpuTime is that of all three peers. console is the console's part of total, and zero without profiles.
type cpuTime struct{ total, console time.Duration }

// measureCPU takes the console's part from CPU profiles. A comparison of two windows cannot find it, because the peers'
// other work varies by more than that.
func (s *site) measureCPU(t *testing.T, name string, window time.Duration) cpuTime {
	name = fmt.Sprintf("%d-nodes-%s-window", s.deployments, strings.ReplaceAll(name, " ", "-"))
	before, wait := s.CPU(t), s.Profile(t, name, window)
	time.Sleep(window)
	used := cpuTime{total: s.CPU(t) - before}
	wait()
	if profileDir == "" {
		return used
	}
	files, err := filepath.Glob(filepath.Join(profileDir, name+"-*.cpu"))
	must(t, err)
	if len(files) != s.Peers() {
		t.Fatalf("got the profiles %v, want one for each peer", files)
	}
	var console, work int64
	for _, file := range files {
		encoded, err := os.ReadFile(file)
		must(t, err)
		parsed, err := profile.ParseData(encoded)
		must(t, err)
		for _, sample := range parsed.Sample {
			stack := functionsOf(sample)
			if slices.ContainsFunc(stack, worksForConsole) {
				console += sample.Value[0]
			}
			if slices.ContainsFunc(stack, outsideRuntime) {
				work += sample.Value[0]
			}
		}
	}
	// The time of the runtime, and that which the profiles miss, is divided in the same proportion as the work.
	used.console = time.Duration(float64(used.total) * float64(console) / float64(max(work, 1)))
	return used
}

func functionsOf(sample *profile.Sample) (names []string) {
	for _, location := range sample.Location {
		for _, line := range location.Line {
			names = append(names, line.Function.Name)
		}
	}
	return names
}

// worksForConsole includes the predictions, because nothing else asks for them in this benchmark. The name of a generic
// function, such as a route's handler, contains the packages of its types.
func worksForConsole(function string) bool {
	return strings.Contains(function, "/features/console/") || strings.Contains(function, "/features/whatif")
}

func outsideRuntime(function string) bool {
	return !strings.HasPrefix(function, "runtime.") && !strings.HasPrefix(function, "internal/") && strings.Contains(function, ".")
}
