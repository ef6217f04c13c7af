// Package freezer suspends and resumes the processes of pods, with cgroup v1 or v2.
package freezer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Root is where the cgroup file systems are mounted.
const Root = "/sys/fs/cgroup"

// Freezer controls the cgroups of one hierarchy. It is not safe for concurrent use.
type Freezer struct {
	hierarchy, file string
	values          map[bool]string
	// frozen has the last state that was written to each cgroup.
	frozen map[string]bool
}

// New returns a Freezer for the cgroup file systems at root.
func New(root string) *Freezer {
	if _, err := os.Stat(filepath.Join(root, "cgroup.controllers")); err == nil {
		return &Freezer{root, "cgroup.freeze", map[bool]string{true: "1", false: "0"}, map[string]bool{}}
	}
	return &Freezer{filepath.Join(root, "freezer"), "freezer.state", map[bool]string{true: "FROZEN", false: "THAWED"}, map[string]bool{}}
}

// Apply freezes the cgroups that map to true. It thaws the others, and those that it froze and that are no longer
// listed. It skips cgroups that do not exist. It does not wait for a process that is blocked in a system call, because
// that process stops before it runs its own code again.
func (f *Freezer) Apply(want map[string]bool) error {
	if _, err := os.Stat(f.hierarchy); err != nil {
		return fmt.Errorf("the cgroup freezer is not available: %w: boot the host with cgroup v2", err)
	}
	for cgroup := range want {
		if _, known := f.frozen[cgroup]; !known {
			f.frozen[cgroup] = true // An earlier process may have frozen it.
		}
	}
	var errs []error
	for cgroup, frozen := range f.frozen {
		freeze, listed := want[cgroup]
		// Freezing is repeated, because the cgroup may have been created or thawed since the last call.
		if freeze || frozen {
			if err := f.write(cgroup, freeze); err != nil {
				errs = append(errs, err)
				continue
			}
		}
		if f.frozen[cgroup] = freeze; !listed {
			delete(f.frozen, cgroup)
		}
	}
	return errors.Join(errs...)
}

func (f *Freezer) write(cgroup string, freeze bool) error {
	file, err := os.OpenFile(filepath.Join(f.hierarchy, cgroup, f.file), os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteString(f.values[freeze])
		err = errors.Join(err, file.Close())
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) {
		return nil
	}
	return fmt.Errorf("freeze or thaw a pod: %w", err)
}
