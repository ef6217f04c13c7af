package podfiles

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

const testGroup = 4242

func fileGID(t *testing.T, path string) uint32 {
	t.Helper()
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		t.Fatal(err)
	}
	return st.Gid
}

// An NFS server with root_squash refuses chown, and the reading of private directories.
func TestApplyFSGroup_OnlyWarnsWhenChownIsRefused(t *testing.T) {
	prerequisite.Root(t)
	dir := t.TempDir()
	if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o777), os.Mkdir(dir+"/private", 0o700)); err != nil {
		t.Fatal(err)
	}
	var warnings []string
	v := &kind.Volume{Pod: &v1.Pod{Spec: v1.PodSpec{SecurityContext: &v1.PodSecurityContext{FSGroup: new(int64(testGroup))}}},
		Warn: func(reason, message string) { warnings = append(warnings, reason+": "+message) }}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // the thread and its fsuid end with this goroutine
		done <- errors.Join(unix.Setfsuid(65534), ApplyFSGroup(v, dir))
	}()
	if err := <-done; err != nil || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "FSGroupNotApplied") {
		t.Errorf("got error %v and warnings %q, want no error and one warning", err, warnings)
	}
}

func TestSetVolumeOwnership_OnRootMismatchResumesWalk(t *testing.T) {
	prerequisite.Root(t)
	dir := t.TempDir()
	deep := filepath.Join(append([]string{dir}, slices.Repeat([]string{"d"}, 100)...)...)
	if err := errors.Join(os.MkdirAll(deep, 0o700), os.WriteFile(deep+"/file", nil, 0o400)); err != nil {
		t.Fatal(err)
	}
	sc := &v1.PodSecurityContext{FSGroup: new(int64(testGroup)), FSGroupChangePolicy: new(v1.FSGroupChangeOnRootMismatch)}
	// The first walk runs out of file descriptors on its way down.
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 50, Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	first := new(fsGroupWalker).run(dir, sc)
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil || !errors.Is(first, unix.EMFILE) {
		t.Fatalf("got %v from the first walk (%v), want EMFILE", first, err)
	}
	if err := new(fsGroupWalker).run(dir, sc); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, deep, deep + "/file"} {
		if got := fileGID(t, path); got != testGroup {
			t.Errorf("%s: got group %d, want %d", filepath.Base(path), got, testGroup)
		}
	}
	if info, err := os.Stat(deep + "/file"); err != nil || info.Mode() != 0o660 {
		t.Errorf("got %v, %v for a file of mode 0400, want mode 0660 as with kubelet", info, err)
	}
}
