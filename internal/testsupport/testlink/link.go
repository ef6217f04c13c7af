// Package testlink gives a test a network interface.
package testlink

import (
	"os/exec"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Configure creates the interface test0, and runs a script in which `add ADDRESS...` adds addresses to it. The test
// must run in a network namespace of its own.
func Configure(t *testing.T, script string) {
	prerequisite.Programs(t, "ip")
	run := func(script string) {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	run("ip link add test0 type veth peer name test1; ip link set test0 up; ip link set test1 up")
	t.Cleanup(func() { run("ip link del test0; ip address flush dev lo to 198.51.100.0/24") })
	run(`add() { for a; do ip address add $a dev test0; done; }; ` + script)
}
