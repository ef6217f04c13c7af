// Package mountstest runs tests in their own mount namespace, with shared propagation as on a systemd host.
package mountstest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
)

const inNamespaceEnv = "TRIPOD_TEST_MOUNTS"

// Main runs a package's tests in the namespace. Call it from TestMain. It requires root.
func Main(m *testing.M) {
	Enter()
	os.Exit(m.Run())
}

// Enter re-executes the program in a new mount namespace and returns only in that child. The parent exits with the
// child's status.
func Enter() {
	if os.Getenv(inNamespaceEnv) != "" {
		// The new namespace starts with private propagation.
		if err := syscall.Mount("", "/", "", syscall.MS_SHARED|syscall.MS_REC, ""); err != nil {
			fmt.Fprintln(os.Stderr, "share the mounts of the tests' namespace:", err)
			os.Exit(1)
		}
		return
	}
	c := exec.Command("/proc/self/exe", os.Args[1:]...)
	c.Env = append(os.Environ(), inNamespaceEnv+"=1")
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // Pdeathsig fires when the thread that started the child exits
	err := c.Run()
	if e := (*exec.ExitError)(nil); errors.As(err, &e) && e.ExitCode() > 0 {
		os.Exit(e.ExitCode())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "run the tests in a new mount namespace:", err)
		os.Exit(1)
	}
	os.Exit(0)
}
