//go:build cluster

package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

var bed *testbed.Testbed

func TestMain(m *testing.M) {
	spec := testbed.Spec{Name: "doctor", WaitLimit: 2 * time.Minute, Peers: 3, Families: "dual", Profile: "cis", Images: []string{"web", "client"}}
	testbed.Main(m, spec, func(b *testbed.Testbed) { bed = b })
}

// onSwitch is the host number that stands for the network namespace of the fleet's switch.
const onSwitch = 0

// inject runs a script now, and the script that undoes it when the test ends.
func inject(t *testing.T, host int, fault, repair string) {
	t.Helper()
	run := func(script string) {
		t.Helper()
		if host == onSwitch {
			bed.Local(t, `exec test/fleet/fleet run sh -euc "$1"`, script)
		} else {
			bed.Host(host).Run(t, script)
		}
	}
	t.Cleanup(func() { run(repair) })
	run(fault)
}

// apply creates objects for the duration of a test.
func apply(t *testing.T, manifest string) {
	t.Helper()
	input := " -f - <<'END'\n" + manifest + "\nEND"
	inject(t, 1, "kubectl apply"+input, "kubectl delete --ignore-not-found"+input)
}

// diagnose runs the command, and checks that its exit code agrees with its findings.
func diagnose(t *testing.T, host int) (report doctor.Report) {
	t.Helper()
	out, err := bed.Host(host).Try("controld doctor -o json")
	var exit *exec.ExitError
	exitedWith2 := errors.As(err, &exit) && exit.ExitCode() == 2
	if json.Unmarshal([]byte(out), &report) != nil || err != nil && !exitedWith2 || exitedWith2 != (len(report.Findings) > 0) {
		t.Fatalf("got the error %v and\n%s\nwant a report, with exit code 2 if it has findings and 0 otherwise", err, out)
	}
	return report
}

func text(report doctor.Report) string {
	var out strings.Builder
	_ = report.WriteText(&out) // A strings.Builder returns no error.
	return out.String()
}

// finding is an expected finding. message and fix are substrings, and host 0 matches any host.
type finding struct {
	code         health.Code
	host         int
	message, fix string
}

func (f finding) matches(w health.Warning) bool {
	return w.Code == f.code && (f.host == 0 || w.Host == bed.Host(f.host).Name()) && strings.Contains(w.Message, f.message) && strings.Contains(w.NextStep, f.fix)
}

// checkFindings returns an error unless the report has each finding, and blames no other host with the same code.
func checkFindings(report doctor.Report, want []finding) error {
	for _, f := range want {
		blamesOther := func(w health.Warning) bool {
			return w.Code == f.code && f.host != 0 && w.Host != bed.Host(f.host).Name()
		}
		if !slices.ContainsFunc(report.Findings, f.matches) || slices.ContainsFunc(report.Findings, blamesOther) {
			return fmt.Errorf("got\n%s\nwant the finding %+v, for that host only", text(report), f)
		}
	}
	return nil
}

// expectFindings requires that a single run on host 1 names the fault.
func expectFindings(t *testing.T, want ...finding) doctor.Report {
	t.Helper()
	start := time.Now()
	report := diagnose(t, 1)
	testbed.Must(t, checkFindings(report, want))
	t.Logf("after %v:\n%s", time.Since(start).Round(time.Millisecond), text(report))
	return report
}

// checkHealthy returns an error unless every check has run in full and found nothing.
func checkHealthy(report doctor.Report) error {
	incomplete := func(check doctor.CheckSummary) bool { return check.Passed == 0 || check.Skipped > 0 }
	if len(report.Findings)+len(report.Notes) > 0 || slices.ContainsFunc(report.Checks, incomplete) {
		return fmt.Errorf("got\n%s\nwant every check to pass", text(report))
	}
	return nil
}

func awaitHealthy(t *testing.T) {
	t.Helper()
	poll.UntilNoError(t, 2*time.Minute, "the fleet is healthy", func() error { return checkHealthy(diagnose(t, 1)) }, poll.Every(2*time.Second))
}

func expectPassed(t *testing.T, report doctor.Report, name health.Check, want int) {
	t.Helper()
	if got := report.Checks[slices.Index(health.PhaseDoctor.Checks(), name)]; got.Passed != want {
		t.Errorf("got %+v, want %d passed", got, want)
	}
}
