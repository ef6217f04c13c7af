// Package cephtest runs a real Ceph cluster for a package's tests, from the packages that `make deps` unpacks.
package cephtest

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const isolatedEnv = "TRIPOD_CEPHTEST_ISOLATED"

// Main is what a package's TestMain calls. It runs the tests in new network, mount and PID namespaces, so no daemon or mount
// outlasts them. It does not return.
func Main(m *testing.M) {
	if !prerequisite.IsRoot() {
		prerequisite.MissingForPackage("root privileges on the machine")
	}
	if os.Getenv(isolatedEnv) == "" {
		prerequisite.Rerun(&syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}, isolatedEnv+"=1")
	}
	if err := isolate(); err != nil {
		fmt.Fprintln(os.Stderr, "isolate the tests:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func isolate() error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	return errors.Join(netlink.LinkSetUp(lo), syscall.Mount("proc", "/proc", "proc", 0, ""), syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""))
}
