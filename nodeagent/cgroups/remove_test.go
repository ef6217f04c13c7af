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
func TestRemove_KillsLeftoverProcess(t *testing.T) {
	m := newKernelManager(t)
	if err := m.Ensure("u", v1.PodQOSBestEffort, Limits{}); err != nil {
		t.Fatal(err)
	}
	root := m.root
	if !m.v2 {
		root = m.v1["pids"]
	}
	child := filepath.Join(root, m.dir("u", v1.PodQOSBestEffort), "container")
	if err := os.Mkdir(child, 0o755); err != nil {
		t.Fatal(err)
	}
	leftover := exec.Command("sleep", "100")
	if err := leftover.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan error, 1)
	go func() { exited <- leftover.Wait() }()
	if err := write(child, "cgroup.procs", strconv.Itoa(leftover.Process.Pid)); err != nil {
		t.Fatal(err)
	}
	if err := m.Remove("u"); err != nil {
		t.Error(err)
		if err := leftover.Process.Kill(); err != nil {
			t.Error(err)
		}
	}
	if err := <-exited; err == nil {
		t.Error("the process exited normally, want it killed")
	}
	if pods := m.Pods(); len(pods) != 0 {
		t.Errorf("got pod cgroups %v, want none", pods)
	}
}
