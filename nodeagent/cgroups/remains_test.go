package cgroups

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	v1 "k8s.io/api/core/v1"
)

// Remove kills a process that the runtime left behind, even in a child cgroup.
func TestProcessLeftBehindDoesNotKeepThePod(t *testing.T) {
	m := ownTree(t)
	if err := m.Ensure("u", v1.PodQOSBestEffort, Limits{}); err != nil {
		t.Fatal(err)
	}
	root := m.root
	if !m.v2 {
		root = m.v1["pids"]
	}
	below := filepath.Join(root, m.dir("u", v1.PodQOSBestEffort), "container")
	if err := os.Mkdir(below, 0o755); err != nil {
		t.Fatal(err)
	}
	left := exec.Command("sleep", "100")
	if err := left.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- left.Wait() }()
	if err := write(below, "cgroup.procs", strconv.Itoa(left.Process.Pid)); err != nil {
		t.Fatal(err)
	}
	if err := m.Remove("u"); err != nil {
		t.Error(err)
		if err := left.Process.Kill(); err != nil {
			t.Error(err)
		}
	}
	if err := <-ended; err == nil {
		t.Error("the process exited normally, want it killed")
	}
	if pods := m.Pods(); len(pods) != 0 {
		t.Errorf("got pod cgroups %v, want none", pods)
	}
}
