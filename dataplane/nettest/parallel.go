package nettest

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// childTestEnv names the one test that a process started by ParallelProcess runs.
const childTestEnv = "TRIPOD_NETTEST_TEST"

// ParallelProcess runs a test in parallel with others although it changes the network
// namespace of its process, as NewStage does. It starts the test binary again in a new
// network namespace, runs only this test there, and reports the result to t.
//
// It returns true in the original process, where the test must then return:
//
//	if nettest.ParallelProcess(t) {
//		return
//	}
//
// The package's TestMain must call Main. The subtests of t run in the same child process.
func ParallelProcess(t *testing.T) (done bool) {
	t.Helper()
	if os.Getenv(childTestEnv) != "" {
		return false
	}
	t.Parallel()
	cmd := exec.Command("/proc/self/exe", childArguments(t)...)
	cmd.Env = append(os.Environ(), roleEnv+"=node", childTestEnv+"="+t.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
	// The kernel sends Pdeathsig when the starting thread ends, and other tests end threads.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	output, err := cmd.CombinedOutput()
	reported := func(result string) bool { return bytes.Contains(output, []byte("--- "+result+": "+t.Name()+" (")) }
	switch {
	case err != nil:
		t.Fatalf("the test failed in its child process: %v\n%s", err, output)
	case reported("SKIP"):
		t.Skipf("the test was skipped in its child process:\n%s", output)
	case !reported("PASS"):
		t.Fatalf("the child process did not run the test:\n%s", output)
	}
	t.Logf("output of the child process:\n%s", output)
	return true
}

// childArguments selects t alone and passes on the package's own flags.
func childArguments(t *testing.T) []string {
	args := []string{"-test.v", "-test.run=^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"}
	if deadline, ok := t.Deadline(); ok {
		// The child times out first, so that the output has the stacks of the test that hangs.
		args = append(args, "-test.timeout="+(time.Until(deadline)*9/10).String())
	}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") || f.Name == "test.short" || f.Name == "test.gocoverdir" {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	return args
}
