package nettest

import (
	"flag"
	"os/exec"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestMain(m *testing.M) { Main(m) }

var childOutcome = flag.String("outcome", "pass", "how the child processes of TestParallelProcess_OwnNamespace end: pass, fail or skip")

// Both subtests create the same link, which fails if they share a network namespace.
func TestParallelProcess_OwnNamespace(t *testing.T) {
	for _, name := range []string{"first", "second (a+b)"} {
		t.Run(name, func(t *testing.T) {
			if ParallelProcess(t) {
				return
			}
			if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "shared"}}); err != nil {
				t.Fatal(err)
			}
			switch *childOutcome {
			case "fail":
				t.Error("outcome is fail")
			case "skip":
				// Only TestParallelProcess_ReportsTheOutcome sets this, to check that a skip is reported.
				// In make suite NAME=unit, the outcome is "pass" and nothing is skipped.
				t.Skip("outcome is skip")
			}
		})
	}
}

func TestParallelProcess_ReportsTheOutcome(t *testing.T) {
	const test = "TestParallelProcess_OwnNamespace"
	for _, childOutcome := range []string{"fail", "skip"} {
		output, err := exec.Command("/proc/self/exe", "-test.v", "-test.run", test, "-outcome", childOutcome).CombinedOutput()
		if got, want := err != nil, childOutcome == "fail"; got != want {
			t.Errorf("outcome %s: got error %v, want a failure: %v", childOutcome, err, want)
		}
		// The parent's result is indented less than the quoted output of the child.
		for _, want := range []string{"\n    --- " + strings.ToUpper(childOutcome) + ": " + test + "/first", "outcome is " + childOutcome} {
			if !strings.Contains(string(output), want) {
				t.Errorf("outcome %s: got\n%s\nwant %q in it", childOutcome, output, want)
			}
		}
	}
}
