// Package birdtest runs the BIRD routing daemon as an independent BGP router for tests. packaging/build-deps unpacks
// it.
package birdtest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// baseConfig exports all routes learned by BGP to the kernel, merging equal-cost paths (ECMP).
const baseConfig = `
log stderr all;
router id 203.0.113.254;
protocol device {}
protocol kernel { merge paths on; ipv4 { export where source = RTS_BGP; }; }
protocol kernel { merge paths on; ipv6 { export where source = RTS_BGP; }; }
template bgp node { passive; direct; error wait time 1, 1; }
`

// Router is a BIRD process that runs until its test ends.
type Router struct{ birdcl, socket string }

// Start runs BIRD in the network namespace at the given path. protocols is BIRD configuration whose BGP protocols use
// the template `from node`.
func Start(t testing.TB, namespace, protocols string) *Router {
	t.Helper()
	// The package is only unpacked, because installing it would start a router on the machine.
	binDir := prerequisite.UnpackedPackage(t, "bird2") + "/usr/sbin/"
	prerequisite.Programs(t, "nsenter")
	dir, err := os.MkdirTemp("", "bird") // t.TempDir may be too long for a socket path.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	r, file := &Router{binDir + "birdcl", filepath.Join(dir, "socket")}, filepath.Join(dir, "bird.conf")
	if err := os.WriteFile(file, []byte(baseConfig+protocols), 0o600); err != nil {
		t.Fatal(err)
	}
	// The shell stops BIRD when its stdin closes, which also happens if the test is killed.
	cmd := exec.Command("nsenter", "--net="+namespace, "sh", "-c", `"$@" & read -r _; kill $!; wait`, "sh", binDir+"bird", "-f", "-c", file, "-s", r.socket)
	var log bytes.Buffer
	cmd.Stderr = &log
	input, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		if err := cmd.Wait(); t.Failed() {
			t.Logf("the router (%v):\n%s", err, &log)
		}
	})
	r.Shows(t, "show status", "up and running")
	return r
}

// Ask returns the output of a birdcl command, followed by the error if it failed.
func (r *Router) Ask(command string) string {
	out, err := exec.Command(r.birdcl, "-s", r.socket, command).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%s(%v)", out, err)
	}
	return string(out)
}

// Shows waits until the output of a birdcl command contains all the given strings.
func (r *Router) Shows(t testing.TB, command string, words ...string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		out := r.Ask(command)
		if !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(out, w) }) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: want %q in\n%s", command, words, out)
		}
	}
}
