// Package hosttool runs host programs such as mount, mkfs and iscsiadm.
//
// Such a program can hang in uninterruptible sleep on an unresponsive disk or file server, so Run stops waiting when
// its context ends. Pass secrets through Input, because any user can read a process's arguments.
package hosttool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// killTimeout is how long Run waits for a killed program to exit.
const killTimeout = time.Second

// Tool is a program on the host.
type Tool struct {
	Name    string // looked up in PATH
	Package string // the Debian package that provides it
	// Leave lets the program keep running after the context ends, for example to finish flushing data to a disk. By
	// default the program is killed.
	Leave bool
	Input string // standard input
}

// NotInstalledError means that a program is not installed on this host.
type NotInstalledError struct{ Name, Package string }

func (m *NotInstalledError) Error() string {
	return fmt.Sprintf("this host has no %s: install it with `apt-get install %s`", m.Name, m.Package)
}

// ExitError means that a program exited with a nonzero code.
type ExitError struct {
	Name   string
	Code   int    // -1 if a signal terminated it
	Output string // standard error, followed by standard output
}

func (f *ExitError) Error() string {
	output := strings.Join(strings.Fields(f.Output), " ")
	if output == "" {
		output = fmt.Sprintf("exited with code %d and no output", f.Code)
	}
	if strings.HasPrefix(output, f.Name) { // This also matches a subprogram, such as mount.nfs for mount.
		return output
	}
	return f.Name + ": " + output
}

// Code returns the exit code for an error from Run: 0 for nil, and -1 if there is no code.
func Code(err error) int {
	if f := (*ExitError)(nil); errors.As(err, &f) {
		return f.Code
	}
	if err != nil {
		return -1
	}
	return 0
}

// Find returns a NotInstalledError if the program is not in PATH.
func (t Tool) Find() error {
	if _, err := exec.LookPath(t.Name); err != nil {
		return &NotInstalledError{t.Name, t.Package}
	}
	return nil
}

// Run runs the program and returns its standard output. An error is a NotInstalledError or an ExitError, or wraps the
// error of ctx.
func (t Tool) Run(ctx context.Context, args ...string) (string, error) {
	if err := t.Find(); err != nil {
		return "", err
	}
	if err := ctx.Err(); err != nil {
		return "", fmt.Errorf("%s: %w", t.Name, err)
	}
	cmd := exec.Command(t.Name, args...)
	// Callers parse the output. systemd accepts notifications only from the daemon itself, and logs all others.
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "NOTIFY_SOCKET=") }), "LC_ALL=C")
	cmd.Stdin = strings.NewReader(t.Input)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Its children must be killed with it.
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	cmd.WaitDelay = killTimeout // a daemon that it started may keep its output open
	if err := cmd.Start(); err != nil {
		return "", fmt.Errorf("start %s: %w", t.Name, err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	var err error
	select {
	case err = <-exited:
	case <-ctx.Done():
		if t.Leave {
			return "", fmt.Errorf("%s is still running in the background: %w", t.Name, ctx.Err())
		}
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		select {
		case err = <-exited:
			if err != nil {
				err = fmt.Errorf("%s did not finish in time: %w", t.Name, ctx.Err())
			}
		case <-time.After(killTimeout):
			return "", fmt.Errorf("%s hangs in the kernel: %w", t.Name, ctx.Err())
		}
	}
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return out.String(), &ExitError{t.Name, exit.ExitCode(), stderr.String() + out.String()}
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	return out.String(), err
}
