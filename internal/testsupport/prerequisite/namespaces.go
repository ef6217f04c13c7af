package prerequisite

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"testing"
)

const userNamespaceEnv = "TRIPOD_TEST_USER_NAMESPACE"

// namespaceError returns the reason why this process cannot create network and mount namespaces, or nil.
var namespaceError = sync.OnceValue(func() error { return probeNamespaces(&syscall.SysProcAttr{}) })

// probeNamespaces creates the namespaces in a child, which then tries to execute an impossible path. A probe in this
// process could leave the main thread, and with it /proc/self, in another namespace.
func probeNamespaces(attributes *syscall.SysProcAttr) error {
	attributes.Unshareflags = syscall.CLONE_NEWNET | syscall.CLONE_NEWNS
	_, err := syscall.ForkExec("/proc/self/exe/probe", nil, &syscall.ProcAttr{Sys: attributes})
	if errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return fmt.Errorf("root or a user namespace, to create network and mount namespaces: %w", err)
}

func newUserNamespace() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
	}
}

// EnterUserNamespace lets unprivileged tests create namespaces. Call it first in TestMain. It reruns the test binary as
// root of a new user namespace, unless the process is privileged already or the kernel forbids that.
func EnterUserNamespace() {
	if os.Getenv(userNamespaceEnv) == "" && namespaceError() != nil && probeNamespaces(newUserNamespace()) == nil {
		// An ordinary user's PATH often lacks the directories of nft and iptables.
		Rerun(newUserNamespace(), userNamespaceEnv+"=1", "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	}
}

// Namespaces requires the privileges to create network and mount namespaces. See EnterUserNamespace.
func Namespaces(t testing.TB) {
	t.Helper()
	if err := namespaceError(); err != nil {
		Missing(t, "%v", err)
	}
}

// NamespacesForPackage combines EnterUserNamespace and Namespaces for a TestMain whose tests must all be isolated.
func NamespacesForPackage() {
	EnterUserNamespace()
	if err := namespaceError(); err != nil {
		MissingForPackage("%v", err)
	}
}

// Rerun runs the test binary again with the given attributes and additional environment, and exits with its status.
func Rerun(attributes *syscall.SysProcAttr, env ...string) {
	self, _ := os.Executable() // The child gets its process name from this path.
	cmd := exec.Command(cmp.Or(self, "/proc/self/exe"), os.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = attributes
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	runtime.LockOSThread() // The kernel sends Pdeathsig when the thread that started the child exits.
	// `go test` sends SIGQUIT after a timeout, and the stacks that matter are the child's.
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGINT)
	err := cmd.Start()
	if err == nil {
		go func() {
			for s := range signals {
				_ = cmd.Process.Signal(s)
			}
		}()
		err = cmd.Wait()
	}
	if code := cmd.ProcessState.ExitCode(); code >= 0 {
		os.Exit(code)
	}
	fmt.Fprintln(os.Stderr, "run the tests in a new namespace:", err)
	os.Exit(1)
}
