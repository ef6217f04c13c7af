package podfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Owners gives the files of volumes that outlive pods to the fsGroup of the pod that
// uses them. It is safe for concurrent use.
type Owners struct {
	// Roots are directories that have, for each pod, one of its UID's name, where the
	// pod's volumes are mounted.
	Roots []string

	taken sync.Map // of *sync.Mutex, by path: volumes that are being given to a pod
}

// Take gives the files of the volume at path, a directory, to the pod's fsGroup, unless
// the pod only reads it, or another pod has it mounted, which would lose its access. Then
// it calls mount, which mounts the volume below one of Roots; until that returns, no
// other pod takes it.
func (o *Owners) Take(v *kind.Volume, path string, mount func() error) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	mu, _ := o.taken.LoadOrStore(path, &sync.Mutex{})
	mu.(*sync.Mutex).Lock()
	defer mu.(*sync.Mutex).Unlock()
	if err := o.own(v, path); err != nil {
		return err
	}
	return mount()
}

func (o *Owners) own(v *kind.Volume, path string) error {
	group := v.FSGroup()
	if group == nil || v.ReadOnly {
		return nil
	}
	views, err := mounts.Views(path)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(views, func(at string) bool { return o.ofAnother(string(v.Pod.UID), at) }) {
		return ApplyFSGroup(v, path)
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return err
	}
	if int64(st.Gid) != *group {
		v.Warn("AlreadyMountedVolume", fmt.Sprintf("The requested fsGroup is %d, but the volume %s has GID %d, which another pod uses. The volume may not be shareable.", *group, v.Name, st.Gid))
	}
	return nil
}

// ofAnother says whether a mount point is another pod's than uid's.
func (o *Owners) ofAnother(uid, at string) bool {
	return slices.ContainsFunc(o.Roots, func(root string) bool {
		root, err := filepath.EvalSymlinks(root)
		if err != nil { // no pod has anything there
			return false
		}
		rel, ok := strings.CutPrefix(at, root+"/")
		return ok && !strings.HasPrefix(rel, uid+"/")
	})
}

// ApplyFSGroup gives the volume's files, which are at path, to the pod's fsGroup as Give does, whether or not other pods
// use them. Files that refuse the change are reported in an event.
func ApplyFSGroup(v *kind.Volume, path string) error {
	var w groupWalk
	err := w.run(path, v.Pod.Spec.SecurityContext)
	if w.refused > 0 && v.Warn != nil {
		v.Warn("FSGroupNotApplied", fmt.Sprintf("fsGroup %d was not applied to %d files or directories of volume %s, for example: %v", w.group, w.refused, v.Name, w.example))
	}
	return err
}

// Give gives the files below root to a pod's fsGroup, unless the pod asks to leave
// them when the topmost directory has that group already. As with kubelet, a file that
// refuses the change is skipped: NFS servers squash root by default, and a volume may
// hold read-only directories.
func Give(root string, sc *v1.PodSecurityContext) error { return new(groupWalk).run(root, sc) }

// groupWalk is one change of a volume's group.
type groupWalk struct {
	group   int
	refused int   // how many files were skipped
	example error // why the first one was
}

func (w *groupWalk) run(root string, sc *v1.PodSecurityContext) error {
	w.group = int(*sc.FSGroup)
	if sc.FSGroupChangePolicy != nil && *sc.FSGroupChangePolicy == v1.FSGroupChangeOnRootMismatch {
		var st unix.Stat_t
		if err := unix.Stat(root, &st); err != nil {
			return err
		}
		if int(st.Gid) == w.group && st.Mode&(unix.S_ISGID|0o070) == unix.S_ISGID|0o070 {
			return nil
		}
	}
	r, err := os.OpenRoot(root)
	if errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err != nil {
		return w.tolerate(err)
	}
	defer r.Close()
	return w.change(r, ".")
}

// change changes a file, or a directory after all that is in it. The volume's root thus comes last, and
// OnRootMismatch finishes a walk that was interrupted.
func (w *groupWalk) change(r *os.Root, name string) error {
	info, err := r.Lstat(name)
	if err != nil {
		return w.tolerate(err)
	}
	mode := info.Mode() | 0o660
	if info.IsDir() {
		mode |= 0o110 | fs.ModeSetgid
		if err := w.changeEntries(r, name); err != nil {
			return err
		}
	}
	if err := w.tolerate(r.Lchown(name, -1, w.group)); err != nil || info.Mode()&fs.ModeSymlink != 0 {
		return err
	}
	if err := r.Chmod(name, mode); !refusal(err) && !errors.Is(err, fs.ErrNotExist) { // a refusal was counted above
		return err
	}
	return nil
}

// changeEntries changes what is in a directory. Who else writes there cannot lead out of it by a link.
func (w *groupWalk) changeEntries(parent *os.Root, name string) error {
	r, err := parent.OpenRoot(name)
	if err != nil {
		return w.tolerate(err)
	}
	defer func() { _ = r.Close() }()
	dir, err := r.Open(".")
	if err != nil {
		return w.tolerate(err)
	}
	names, err := dir.Readdirnames(-1)
	if err = errors.Join(err, dir.Close()); err != nil {
		return w.tolerate(err)
	}
	for _, name := range names {
		if err := w.change(r, name); err != nil {
			return err
		}
	}
	return nil
}

// tolerate returns nil for a file that refuses the change or was deleted meanwhile. Other errors, such as those of a
// failing disk, end the walk, which is then tried again.
func (w *groupWalk) tolerate(err error) error {
	switch {
	case refusal(err):
		if w.refused++; w.example == nil {
			w.example = err
		}
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// refusal reports whether a file system does not allow a change, so that trying again is of no use. NFSv4 answers EINVAL
// for a group that the server does not know.
func refusal(err error) bool {
	return slices.ContainsFunc([]error{fs.ErrPermission, errors.ErrUnsupported, unix.EROFS, unix.EINVAL, unix.EDQUOT}, func(e error) bool { return errors.Is(err, e) })
}
