// Package mountstest runs tests in their own mount namespace, with shared propagation as on a systemd host.
package mountstest

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const inNamespaceEnv = "TRIPOD_TEST_MOUNTS"

// Main runs a package's tests in the namespace. Call it from TestMain.
func Main(m *testing.M) {
	Enter()
	os.Exit(m.Run())
}

// Enter re-executes the program in a new mount namespace and returns only in that child. The parent exits with the
// child's status. Without root it uses a user namespace. If the kernel forbids that, no test runs.
func Enter() {
	if os.Getenv(inNamespaceEnv) != "" {
		// The new namespace starts with private propagation.
		if err := syscall.Mount("", "/", "", syscall.MS_SHARED|syscall.MS_REC, ""); err != nil {
			fmt.Fprintln(os.Stderr, "share the mounts of the tests' namespace:", err)
			os.Exit(1)
		}
		return
	}
	prerequisite.NamespacesForPackage()
	prerequisite.Rerun(&syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}, inNamespaceEnv+"=1")
}
