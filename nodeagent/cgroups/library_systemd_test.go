//go:build dbusdaemon

// This file has a build tag because it needs dbus-daemon, which no other test requires.

package cgroups

import (
	"bufio"
	"os/exec"
	"sync/atomic"
	"testing"

	systemd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"
	libcgroups "github.com/opencontainers/cgroups"
	libsystemd "github.com/opencontainers/cgroups/systemd"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const testSlice = "tripodtest.slice"

// startFakeSystemd serves the given methods of systemd's manager on a private bus, which replaces the system bus for the
// test. It returns the library's manager for testSlice. The v1 and v2 managers share the code that calls systemd.
func startFakeSystemd(t *testing.T, methods map[string]any) libcgroups.Manager {
	t.Helper()
	prerequisite.Programs(t, "dbus-daemon")
	address := "unix:path=" + t.TempDir() + "/bus"
	daemon := exec.CommandContext(t.Context(), "dbus-daemon", "--session", "--nofork", "--print-address", "--address="+address)
	out, err := daemon.StdoutPipe()
	must(t, err)
	must(t, daemon.Start())
	t.Cleanup(func() { _ = daemon.Wait() }) // the canceled context has killed it
	_, err = bufio.NewReader(out).ReadString('\n')
	must(t, err)
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", address)
	conn, err := dbus.Connect(address, dbus.WithContext(t.Context()))
	must(t, err)
	must(t, conn.ExportMethodTable(methods, "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"))
	_, err = conn.RequestName("org.freedesktop.systemd1", dbus.NameFlagDoNotQueue)
	must(t, err)
	manager, err := libsystemd.NewLegacyManager(&libcgroups.Cgroup{Name: testSlice, Resources: &libcgroups.Resources{}}, map[string]string{})
	must(t, err)
	return manager
}

// The slice has a unit file but is inactive, and systemd refuses to start or stop it.
func TestLibrary_SystemdFailuresAreHidden(t *testing.T) {
	var starts, stops atomic.Int32
	refuse := func(calls *atomic.Int32) any {
		return func(_, _ string) (dbus.ObjectPath, *dbus.Error) {
			calls.Add(1)
			return "/", dbus.NewError("org.freedesktop.systemd1.TransactionIsDestructive", nil)
		}
	}
	library := startFakeSystemd(t, map[string]any{
		"StartTransientUnit": func(_, _ string, _ []systemd.Property, _ []systemd.PropertyCollection) (dbus.ObjectPath, *dbus.Error) {
			return "/", dbus.NewError("org.freedesktop.systemd1.UnitExists", nil)
		},
		"SetUnitProperties": func(string, bool, []systemd.Property) *dbus.Error { return nil },
		"StartUnit":         refuse(&starts),
		"StopUnit":          refuse(&stops),
	})
	if err := library.Apply(-1); err != nil || starts.Load() != 0 {
		t.Errorf("library Apply: got %v and %d StartUnit calls, want nil and 0", err, starts.Load())
	}
	if err := library.Destroy(); err != nil || stops.Load() != 1 {
		t.Errorf("library Destroy: got %v and %d StopUnit calls, want nil and 1", err, stops.Load())
	}
	var units dbusUnits
	if err := units.start(testSlice, accounting()); err == nil || starts.Load() != 1 {
		t.Errorf("start: got %v and %d StartUnit calls, want an error and 1", err, starts.Load())
	}
	if err := units.stop(testSlice); err == nil || stops.Load() != 2 {
		t.Errorf("stop: got %v and %d StopUnit calls in total, want an error and 2", err, stops.Load())
	}
}
