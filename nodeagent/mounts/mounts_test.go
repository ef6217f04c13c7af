package mounts_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func bindMount(t *testing.T, from, to string) {
	t.Helper()
	must(t, unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, ""))
	t.Cleanup(func() { _ = unix.Unmount(to, unix.MNT_DETACH) })
}

func TestMountLookup_SymlinksAndEscapedPaths(t *testing.T) {
	top := t.TempDir()
	real := filepath.Join(top, "a b\\040\tc\nd")
	must(t, os.MkdirAll(real+"/m", 0o755), os.MkdirAll(real+"/mm", 0o755), os.Symlink(real, top+"/link"))
	bindMount(t, t.TempDir(), real+"/m")
	for _, p := range []string{real, top + "/link", top + "/./link/../link"} {
		if is, err := mounts.Is(p + "/m"); err != nil || !is {
			t.Errorf("%q: got mounted %v, %v, want true", p, is, err)
		}
		if is, err := mounts.Is(p + "/mm"); err != nil || is {
			t.Errorf("%q: plain directory: got mounted %v, %v, want false", p, is, err)
		}
		for name, want := range map[string]bool{"/m": true, "/mm": false, "/none": false} {
			if is, err := mounts.IsLocal(p + name); err != nil || is != want {
				t.Errorf("IsLocal(%q): got %v, %v, want %v", p+name, is, err, want)
			}
		}
		if list, err := mounts.Below(p + "/m"); err != nil || !slices.Equal(list, []string{real + "/m"}) {
			t.Errorf("%q: got %q, %v, want the resolved mount point", p, list, err)
		}
	}
	if is, err := mounts.Is(top + "/none/m"); err != nil || is {
		t.Errorf("missing path: got mounted %v, %v, want false", is, err)
	}
}

// Remove detaches mounts and preserves their content. The cases are directories, files, stacked mounts and a mount of
// the parent directory.
func TestRemove_PreservesMountedContent(t *testing.T) {
	top, host := t.TempDir(), t.TempDir()
	must(t, os.MkdirAll(top+"/gone/a/b", 0o755), os.WriteFile(top+"/gone/file", nil, 0o600), os.WriteFile(top+"/stays", nil, 0o600),
		os.Mkdir(host+"/sub", 0o755), os.WriteFile(host+"/sub/f", nil, 0o600), os.Symlink(host, top+"/gone/link"), os.Mkdir(top+"/gone/all", 0o755))
	bindMount(t, host+"/sub", host+"/sub")
	bindMount(t, host, top+"/gone/a/b")
	bindMount(t, host, top+"/gone/a")
	bindMount(t, host+"/sub/f", top+"/gone/file")
	bindMount(t, top, top+"/gone/all")
	must(t, mounts.Remove(top+"/gone"), mounts.Remove(top+"/gone"), mounts.Remove(top+"/never/was"))
	if _, err := os.Lstat(top + "/gone"); !os.IsNotExist(err) {
		t.Errorf("got %v, want the directory removed", err)
	}
	for _, p := range []string{host + "/sub/f", top + "/stays"} {
		if _, err := os.Stat(p); err != nil {
			t.Error(err)
		}
	}
	if is, err := mounts.Is(host + "/sub"); err != nil || !is {
		t.Errorf("the host's own mount is gone: %v", err)
	}
	if list, err := mounts.Below(top); err != nil || len(list) > 0 {
		t.Errorf("got mounts %q, %v, want none", list, err)
	}
}

// An error must contain the caller's path, not the one below /proc/self/fd.
func TestRemove_ErrorHasOriginalPath(t *testing.T) {
	top := t.TempDir()
	must(t, os.Mkdir(top+"/d", 0o755), unix.Mount("tmpfs", top, "tmpfs", 0, ""), os.Mkdir(top+"/d", 0o755), os.WriteFile(top+"/d/f", nil, 0o600),
		unix.Mount("", top, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	t.Cleanup(func() { _ = unix.Unmount(top, unix.MNT_DETACH) })
	err := mounts.Remove(top + "/d")
	if err == nil || err.Error() != "unlinkat "+top+"/d: read-only file system" {
		t.Errorf("got %v, want a read-only error with the original path", err)
	}
}
