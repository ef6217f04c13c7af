package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/packaging/goenv"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// Environ returns the environment for a program that uses this fleet, such as test/fleet/fleet, test/harness/guest/host or a
// suite that attaches. It has Testbed.State in TRIPOD_STATE, and Testbed.Files in TRIPOD_FILES.
func (b *Testbed) Environ() []string { return append(os.Environ(), b.variables()...) }

func (b *Testbed) variables() []string {
	return append([]string{"FLEET_DIR=" + b.Fleet.Dir, "FLEET_NET=" + b.Fleet.Net, "FLEET_PREFIX=" + b.Fleet.Prefix, "TRIPOD_FILES=" + b.Files}, b.Fleet.Env...)
}

// Local runs a bash script on this machine, at the top of the checkout, with Environ and the Makefile's Go settings.
// args become $1 and so on. It returns the trimmed standard output.
func (b *Testbed) Local(t testing.TB, script string, args ...string) string {
	t.Helper()
	out, err := b.TryLocal(context.Background(), script, args...)
	Must(t, err)
	return out
}

// TryLocal is like Local, but returns an error that contains both outputs.
func (b *Testbed) TryLocal(ctx context.Context, script string, args ...string) (string, error) {
	result, err := capture(b.localCommand(ctx, script, args), script)
	return strings.TrimSpace(result.Stdout), err
}

// Stream is like TryLocal, but passes the script's output through as progress.
func (b *Testbed) Stream(ctx context.Context, script string, args ...string) error {
	command := b.localCommand(ctx, script, args)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	if err := runAsChild(command); err != nil {
		return fmt.Errorf("%s: %w", script, err)
	}
	return nil
}

func (b *Testbed) localCommand(ctx context.Context, script string, args []string) *exec.Cmd {
	command := exec.CommandContext(ctx, "bash", append([]string{"-euo", "pipefail", "-c", script, "testbed"}, args...)...)
	command.Dir, command.WaitDelay = fleet.Top(), 5*time.Second
	command.Env = append(b.Environ(), goenv.Variables()...)
	return command
}

// runAsChild runs a command that dies with this process, so that it cannot rebuild what the cleaner removes.
func runAsChild(command *exec.Cmd) error {
	// The kernel sends the signal when the parent thread ends, and Fleet.Inside ends threads that are not locked.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command.Run()
}

// Bundle returns the path of the archive that `make bundle` has built.
func (b *Testbed) Bundle(t testing.TB) string {
	t.Helper()
	path := BuildPath(b.Local(t, `dpkg-deb -W --showformat 'tripod-${Version}-${Architecture}.tar' .tripod/deb/controld_*.deb`))
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: run `make bundle`", err)
	}
	return path
}

// Quote returns text as one word of a shell script.
func Quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
