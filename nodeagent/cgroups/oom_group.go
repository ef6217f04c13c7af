package cgroups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const oomGroupFile = "memory.oom.group"

// restoreOOMGroup sets memory.oom.group on container cgroups, so that an OOM kill terminates the whole container. The
// runtime sets it, but systemd clears it on every daemon-reload, for example during a package installation. systemd's
// own OOMPolicy=kill is unsuitable, because it also kills a container for an OOM event in a child cgroup.
//
// A reload affects all containers, so in the steady state only one sample container is checked.
func (m *Manager) restoreOOMGroup() error {
	if m.driver != Systemd || !m.v2 || cgroupDir(m.oomGroupSample).readText(oomGroupFile) == "1" {
		return nil
	}
	var errs []error
	sample, restored := "", false
	for _, class := range m.Tree().Classes() {
		scopes, _ := filepath.Glob(filepath.Join(m.root, m.Tree().Container(class+"/*-pod*.slice", "*"))) // fails only on a malformed pattern
		for _, dir := range scopes {
			if sample = dir; cgroupDir(dir).readText(oomGroupFile) != "0" {
				continue
			}
			restored = true
			if err := write(dir, oomGroupFile, "1"); err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ENODEV) { // these two errors mean that the container has exited
				errs = append(errs, fmt.Errorf("cgroup %s: %w", dir, err))
			}
		}
	}
	if m.oomGroupSample = sample; restored { // the reload may still be running, so check all containers again next time
		m.oomGroupSample = ""
	}
	return errors.Join(errs...)
}
