package cgroups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const oomGroupFile = "memory.oom.group"

// keepWhole sees to it that containers end as a whole when their memory is full. The runtime tells the kernel so, and
// systemd takes it back at each daemon-reload, as when any package is installed. systemd's own word for it, OOMPolicy=kill,
// would also end a container for what happens in a cgroup below its own.
//
// A reload takes it from all, so one container is witness for the others, and at rest this reads one file.
func (m *Manager) keepWhole() error {
	if m.driver != Systemd || !m.v2 || groupFiles(m.witness).text(oomGroupFile) == "1" {
		return nil
	}
	var errs []error
	witness, mended := "", false
	for _, class := range m.Tree().Classes() {
		scopes, _ := filepath.Glob(filepath.Join(m.root, m.Tree().Container(class+"/*-pod*.slice", "*"))) // the pattern is right
		for _, dir := range scopes {
			if witness = dir; groupFiles(dir).text(oomGroupFile) != "0" {
				continue
			}
			mended = true
			if err := write(dir, oomGroupFile, "1"); err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ENODEV) { // else it has ended
				errs = append(errs, fmt.Errorf("cgroup %s: %w", dir, err))
			}
		}
	}
	if m.witness = witness; mended { // systemd may be in the middle of it
		m.witness = ""
	}
	return errors.Join(errs...)
}
