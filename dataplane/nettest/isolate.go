// Package nettest is the stage for dataplane tests: it runs a test binary in network namespaces of its own and builds
// hosts, pods and clients in them, out of processes of the same binary. Nothing outlives the test: namespaces have no
// names, and the processes die with their parent.
package nettest

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// roleEnv tells a process of the test binary what it is: unset the one that was started by go test, "node" the one
// that runs the tests in a namespace of its own, "agent" a pod or host of the stage.
const roleEnv = "TRIPOD_NETTEST_ROLE"

// Main is what a package's TestMain calls. It runs the tests in a new network namespace, with lo up, or serves as an
// agent; it does not return. Without root it uses a user namespace. If the kernel forbids that, no test runs, because
// any of them may send packets that must not reach the machine's network.
func Main(m *testing.M) {
	switch os.Getenv(roleEnv) {
	case "agent":
		agentMain()
		os.Exit(0)
	case "node":
		if err := loopbackUp(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	prerequisite.NamespacesForPackage()
	prerequisite.Rerun(&syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}, roleEnv+"=node")
}

func loopbackUp() error {
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	if err != nil {
		return fmt.Errorf("set lo up: %w", err)
	}
	return nil
}
