package freezer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// TestFreezer_FreezesAndThawsAProcess covers both cgroup versions on a host with the hybrid layout.
func TestFreezer_FreezesAndThawsAProcess(t *testing.T) {
	prerequisite.Root(t)
	roots := []string{Root}
	if _, err := os.Stat(Root + "/unified/cgroup.controllers"); err == nil {
		roots = append(roots, Root+"/unified")
	}
	for _, root := range roots {
		t.Run(filepath.Base(root), func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			f := New(root)
			dir, err := os.MkdirTemp(f.hierarchy, "tripod-freezer-test")
			must(err)
			defer func() { must(os.Remove(dir)) }()
			cgroup, process := filepath.Base(dir), exec.Command("sleep", "600")
			must(process.Start())
			defer func() { _, _, _ = f.write(cgroup, false), process.Process.Kill(), process.Wait() }()
			must(os.WriteFile(dir+"/cgroup.procs", fmt.Append(nil, process.Process.Pid), 0))
			apply := func(f *Freezer, want map[string]bool) {
				t.Helper()
				must(f.Apply(want))
				poll.UntilEqual(t, time.Minute, "the process is frozen", want[cgroup], func() bool {
					v1, _ := os.ReadFile(dir + "/freezer.state")
					v2, _ := os.ReadFile(dir + "/cgroup.events")
					return string(v1) == "FROZEN\n" || strings.Contains(string(v2), "frozen 1")
				})
			}
			apply(f, map[string]bool{cgroup: true, cgroup + "/missing": true})
			apply(New(root), map[string]bool{cgroup: false}) // A restarted agent thaws what its predecessor froze.
			apply(f, map[string]bool{cgroup: true})
			apply(f, nil)

			isEmpty := func() bool {
				list, err := os.ReadFile(dir + "/cgroup.procs")
				return err == nil && len(list) == 0
			}
			must(f.KillFrozen(cgroup))
			if apply(f, map[string]bool{cgroup: true}); isEmpty() {
				t.Fatal("a process that was not frozen was killed")
			}
			must(f.KillFrozen(cgroup))
			poll.UntilEqual(t, time.Minute, "the frozen process has exited", true, isEmpty)
		})
	}
}

func TestFreezer_ReportsAMissingController(t *testing.T) {
	root := t.TempDir()
	err := New(root).Apply(nil)
	if !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), root+"/freezer") || !strings.Contains(err.Error(), "boot the host with cgroup v2") {
		t.Errorf("got %v, want an error that names the missing hierarchy and advises cgroup v2", err)
	}
	if err := errors.Join(os.Mkdir(root+"/freezer", 0o755), New(root).Apply(nil)); err != nil {
		t.Errorf("with the hierarchy: got %v, want no error", err)
	}
}
