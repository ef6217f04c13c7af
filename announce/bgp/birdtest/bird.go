// Package birdtest runs BIRD, a router that is not ours, for tests. packaging/build-deps unpacks it.
package birdtest

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// programs is where packaging/build-deps has them: an installed package would start a router on the machine.
var programs = cmp.Or(os.Getenv("TRIPOD_CACHE"), "/var/cache/tripod") + "/bird2/usr/sbin/"

// common gives the kernel every equal path that BGP has learned.
const common = `
log stderr all;
router id 203.0.113.254;
protocol device {}
protocol kernel { merge paths on; ipv4 { export where source = RTS_BGP; }; }
protocol kernel { merge paths on; ipv6 { export where source = RTS_BGP; }; }
template bgp node { passive; direct; error wait time 1, 1; }
`

// Router is a BIRD that runs until its test ends.
type Router struct{ socket string }

// Start runs a router whose protocols are made `from node`, in a network namespace of the test's, given by its file.
func Start(t testing.TB, namespace, protocols string) *Router {
	t.Helper()
	if _, err := os.Stat(programs + "bird"); err != nil {
		t.Fatalf("%v: run packaging/build-deps", err)
	}
	dir, err := os.MkdirTemp("", "bird") // short enough for a socket's name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	r, file := &Router{filepath.Join(dir, "socket")}, filepath.Join(dir, "bird.conf")
	if err := os.WriteFile(file, []byte(common+protocols), 0o600); err != nil {
		t.Fatal(err)
	}
	// The shell ends it when its input is closed, also by a test that is killed.
	cmd := exec.Command("nsenter", "--net="+namespace, "sh", "-c", `"$@" & read -r _; kill $!; wait`, "sh", programs+"bird", "-f", "-c", file, "-s", r.socket)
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

// Ask returns what the router says to a command, or why it says nothing.
func (r *Router) Ask(command string) string {
	out, err := exec.Command(programs+"birdcl", "-s", r.socket, command).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%s(%v)", out, err)
	}
	return string(out)
}

// Shows waits until the answer to a command has all these words.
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
