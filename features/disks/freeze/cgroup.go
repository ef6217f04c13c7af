package freeze

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

const cgroupRoot = "/sys/fs/cgroup"

// cgroup is a directory of cgroup v2, or of the freezer hierarchy of cgroup v1.
type cgroup string

// containerCgroups lists the children of the pods' cgroups. The fencing agent freezes a pod's own cgroup, and thawing a
// child does not undo that.
func containerCgroups(pods []string) (all []cgroup, err error) {
	for _, pod := range pods {
		if !strings.HasPrefix(pod, cgroupRoot+"/") {
			hierarchy := cgroupRoot
			if cgroup(cgroupRoot).isV1() {
				hierarchy += "/freezer"
			}
			pod = filepath.Join(hierarchy, pod)
		}
		if !strings.Contains(strings.TrimPrefix(filepath.Base(pod), "kubepods"), "pod") {
			return nil, fmt.Errorf("%s is not the cgroup of a pod", pod)
		}
		entries, err := os.ReadDir(pod)
		if errors.Is(err, os.ErrNotExist) { // The pod has ended, unless the whole hierarchy is missing.
			_, err = os.Stat(filepath.Dir(pod))
		}
		if err != nil {
			return nil, fmt.Errorf("list the cgroups of a pod: %w", err)
		}
		if cgroup(pod).read("cgroup.procs") != "" {
			return nil, fmt.Errorf("cannot pause %s, because its runtime has processes outside the containers' cgroups: stop the pod for the backup", pod)
		}
		for _, e := range entries {
			if e.IsDir() {
				all = append(all, cgroup(filepath.Join(pod, e.Name())))
			}
		}
	}
	return all, nil
}

func (c cgroup) isV1() bool {
	_, err := os.Stat(filepath.Join(string(c), "cgroup.controllers"))
	return err != nil
}

// read returns "" for a file that the cgroup does not have.
func (c cgroup) read(file string) string {
	b, _ := os.ReadFile(filepath.Join(string(c), file))
	return strings.TrimSpace(string(b))
}

// thawed reports whether the cgroup exists and is not set to be frozen, regardless of its parents.
func (c cgroup) thawed() bool {
	return c.read("cgroup.freeze") == "0" || c.read("freezer.self_freezing") == "0"
}

func (c cgroup) freeze() error { return c.write("FROZEN", "1") }

func (c cgroup) thaw() error { return c.write("THAWED", "0") }

func (c cgroup) write(v1, v2 string) error {
	file, value := "cgroup.freeze", v2
	if c.isV1() {
		file, value = "freezer.state", v1
	}
	err := writeExisting(filepath.Join(string(c), file), value)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENODEV) {
		return nil // The container has ended.
	}
	return err
}

// writeExisting writes to a file without creating it.
func writeExisting(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// waitUntilStopped gives processes time to leave their system calls. A process that stays blocked, as on a file system
// that a hook froze, stops before it runs its own code again.
func waitUntilStopped(ctx context.Context, cgroups []cgroup) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, c := range cgroups {
		for ctx.Err() == nil && (c.read("freezer.state") == "FREEZING" || strings.Contains(c.read("cgroup.events"), "frozen 0")) {
			time.Sleep(time.Millisecond)
		}
	}
}
