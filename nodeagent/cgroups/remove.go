package cgroups

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// killTimeout is how long to wait for killed processes to exit.
const killTimeout = 2 * time.Second

// removeCgroupTrees removes a cgroup and its descendants from each hierarchy, killing any remaining processes. A runtime that
// abandons a container may leave its init process behind, and nothing else would terminate it.
func removeCgroupTrees(trees []string) error {
	killed := map[int]string{}
	for deadline := time.Now().Add(killTimeout); ; time.Sleep(10 * time.Millisecond) {
		var errs []error
		for _, t := range trees {
			errs = append(errs, removeTree(t))
		}
		err := errors.Join(errs...)
		if err == nil {
			if len(killed) > 0 {
				slog.Warn("processes that were left in a pod's cgroup were killed", "cgroup", trees[0], "processes", formatProcesses(killed))
			}
			return nil
		}
		if !errors.Is(err, unix.EBUSY) {
			return err
		}
		for _, t := range trees {
			killProcesses(t, killed)
		}
		if time.Now().After(deadline) {
			if len(killed) == 0 {
				return err
			}
			return fmt.Errorf("%s did not exit after SIGKILL: it is blocked in the kernel, usually on an unresponsive disk or file server", formatProcesses(killed))
		}
	}
}

// killProcesses kills all processes in a cgroup and its descendants, and records their names in killed.
func killProcesses(tree string, killed map[int]string) {
	_ = filepath.WalkDir(tree, func(dir string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			return nil // the cgroup may have been removed concurrently
		}
		for _, pid := range cgroupPIDs(dir) {
			fd, err := unix.PidfdOpen(pid, 0)
			if err != nil {
				continue
			}
			// Check again, because the PID may have been reused before the pidfd was opened.
			if slices.Contains(cgroupPIDs(dir), pid) && unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0) == nil && killed[pid] == "" {
				name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
				killed[pid] = fmt.Sprintf("%s (process %d)", strings.TrimSpace(string(name)), pid)
			}
			unix.Close(fd)
		}
		return nil
	})
}

// cgroupPIDs returns the processes in a cgroup that are visible in this PID namespace, except PID 1.
func cgroupPIDs(dir string) (pids []int) {
	b, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	for _, f := range strings.Fields(string(b)) {
		if pid, err := strconv.Atoi(f); err == nil && pid > 1 {
			pids = append(pids, pid)
		}
	}
	return pids
}

func formatProcesses(killed map[int]string) string {
	var out []string
	for _, name := range killed {
		out = append(out, name)
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}
