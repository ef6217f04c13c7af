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

// FSGroupApplier applies a pod's fsGroup to persistent volumes that several pods may share. It is safe for concurrent
// use.
type FSGroupApplier struct {
	// Roots lists the directories below which volumes are mounted, in one subdirectory per pod UID.
	Roots []string

	locksByVolumePath sync.Map // volume path to *sync.Mutex
}

// ApplyAndMount applies the pod's fsGroup to the directory path, and then calls mount, which must mount the volume
// below one of Roots. It leaves the group unchanged if the volume is read-only, or if another pod has it mounted and
// would lose access. The volume stays locked until mount returns.
func (o *FSGroupApplier) ApplyAndMount(v *kind.Volume, path string, mount func() error) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	mu, _ := o.locksByVolumePath.LoadOrStore(path, &sync.Mutex{})
	mu.(*sync.Mutex).Lock()
	defer mu.(*sync.Mutex).Unlock()
	if err := o.applyUnlessShared(v, path); err != nil {
		return err
	}
	return mount()
}

func (o *FSGroupApplier) applyUnlessShared(v *kind.Volume, path string) error {
	group := v.FSGroup()
	if group == nil || v.ReadOnly {
		return nil
	}
	mountPoints, err := mounts.BindMountsOf(path)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(mountPoints, func(at string) bool { return o.belongsToOtherPod(string(v.Pod.UID), at) }) {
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

// belongsToOtherPod reports whether a mount point is in the directory of a pod other than uid.
func (o *FSGroupApplier) belongsToOtherPod(uid, at string) bool {
	return slices.ContainsFunc(o.Roots, func(root string) bool {
		root, err := filepath.EvalSymlinks(root)
		if err != nil { // a missing root holds no pods
			return false
		}
		rel, ok := strings.CutPrefix(at, root+"/")
		return ok && !strings.HasPrefix(rel, uid+"/")
	})
}

// ApplyFSGroup applies the pod's fsGroup to the volume at path, honoring fsGroupChangePolicy, even if other pods use the
// volume. As in kubelet, files that cannot be changed are skipped, because NFS servers squash root by default and a volume
// may hold read-only directories. They are reported in an event.
func ApplyFSGroup(v *kind.Volume, path string) error {
	var w fsGroupWalker
	err := w.run(path, v.Pod.Spec.SecurityContext)
	if w.skippedFiles > 0 && v.Warn != nil {
		v.Warn("FSGroupNotApplied", fmt.Sprintf("fsGroup %d was not applied to %d files or directories of volume %s, for example: %v", w.group, w.skippedFiles, v.Name, w.firstSkipError))
	}
	return err
}

// fsGroupWalker holds the state of one recursive group change.
type fsGroupWalker struct {
	group          int
	skippedFiles   int   // how many files were skipped
	firstSkipError error // the error of the first skipped file
}

func (w *fsGroupWalker) run(root string, sc *v1.PodSecurityContext) error {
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
		return w.ignoreSkippableError(err)
	}
	defer r.Close()
	return w.applyGroup(r, ".")
}

// applyGroup applies the group to a file, or to a directory after its content. The volume's root thus comes last, so
// OnRootMismatch repeats an interrupted walk.
func (w *fsGroupWalker) applyGroup(r *os.Root, name string) error {
	info, err := r.Lstat(name)
	if err != nil {
		return w.ignoreSkippableError(err)
	}
	mode := info.Mode() | 0o660
	if info.IsDir() {
		mode |= 0o110 | fs.ModeSetgid
		if err := w.applyGroupToEntries(r, name); err != nil {
			return err
		}
	}
	if err := w.ignoreSkippableError(r.Lchown(name, -1, w.group)); err != nil || info.Mode()&fs.ModeSymlink != 0 {
		return err
	}
	if err := r.Chmod(name, mode); !isChangeNotPermitted(err) && !errors.Is(err, fs.ErrNotExist) { // a refusal was counted above
		return err
	}
	return nil
}

// applyGroupToEntries applies the group to a directory's entries. os.Root prevents a concurrent writer from redirecting the
// walk with a symlink.
func (w *fsGroupWalker) applyGroupToEntries(parent *os.Root, name string) error {
	r, err := parent.OpenRoot(name)
	if err != nil {
		return w.ignoreSkippableError(err)
	}
	defer func() { _ = r.Close() }()
	dir, err := r.Open(".")
	if err != nil {
		return w.ignoreSkippableError(err)
	}
	names, err := dir.Readdirnames(-1)
	if err = errors.Join(err, dir.Close()); err != nil {
		return w.ignoreSkippableError(err)
	}
	for _, name := range names {
		if err := w.applyGroup(r, name); err != nil {
			return err
		}
	}
	return nil
}

// ignoreSkippableError returns nil for a file that refuses the change or was deleted meanwhile. Other errors, such as those of a
// failing disk, end the walk, which is then tried again.
func (w *fsGroupWalker) ignoreSkippableError(err error) error {
	switch {
	case isChangeNotPermitted(err):
		if w.skippedFiles++; w.firstSkipError == nil {
			w.firstSkipError = err
		}
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// isChangeNotPermitted reports whether a file system does not allow a change, so that trying again is of no use. NFSv4 answers EINVAL
// for a group that the server does not know.
func isChangeNotPermitted(err error) bool {
	return slices.ContainsFunc([]error{fs.ErrPermission, errors.ErrUnsupported, unix.EROFS, unix.EINVAL, unix.EDQUOT}, func(e error) bool { return errors.Is(err, e) })
}
