package freezer

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// KillFrozen ends the processes of a cgroup without letting them run again. It leaves a cgroup alone that is not frozen.
func (f *Freezer) KillFrozen(cgroup string) error {
	root := filepath.Join(f.hierarchy, cgroup)
	state, err := os.ReadFile(filepath.Join(root, f.file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || strings.TrimSpace(string(state)) != f.values[true] {
		return err
	}
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != "cgroup.procs" {
			return err
		}
		return killListed(path)
	})
	if err != nil {
		return err
	}
	return f.write(cgroup, false) // With cgroup v1, a frozen process exits only when it is thawed.
}

func killListed(path string) error {
	list, err := os.ReadFile(path)
	for field := range strings.FieldsSeq(string(list)) {
		if pid, _ := strconv.Atoi(field); pid > 1 {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
				return err
			}
		}
	}
	return err
}
