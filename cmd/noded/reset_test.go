package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
)

func requireNoErrors(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func createFile(t *testing.T, path string) {
	t.Helper()
	requireNoErrors(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("x"), 0o600))
}

// A reset deletes noded's own files by name. It keeps the operator's image archives, any other file in stateDir, and
// host directories that a pod had mounted.
func TestReset_RemovesOnlyOwnFiles(t *testing.T) {
	for name, state := range map[string]func(top string) string{
		"directory": func(top string) string { return top + "/state" },
		"link": func(top string) string {
			requireNoErrors(t, os.Mkdir(top+"/big", 0o755), os.Symlink("big", top+"/link"))
			return top + "/link"
		},
		"blank": func(top string) string { return top + "/a state" },
	} {
		t.Run(name, func(t *testing.T) {
			c := config.Default()
			c.StateDir = state(t.TempDir())
			c.ImagesDir = filepath.Join(c.StateDir, "images")
			c.CRIEndpoint = "unix://" + t.TempDir() + "/none.sock"
			for _, f := range []string{"ca.crt", ".ca.crt.123", "pki/client.pem", "pods/x/volumes/own/f", "images/a.tar", "seccomp/mine.json", "holiday.jpg"} {
				createFile(t, filepath.Join(c.StateDir, f))
			}
			host := t.TempDir()
			createFile(t, host+"/precious")
			requireNoErrors(t, os.Mkdir(host+"/db", 0o755), unix.Mount("tmpfs", host+"/db", "tmpfs", 0, ""))
			t.Cleanup(func() { _ = unix.Unmount(host+"/db", unix.MNT_DETACH) })
			createFile(t, host+"/db/precious")
			at := filepath.Join(c.StateDir, "pods/x/volumes/pv")
			requireNoErrors(t, os.Mkdir(at, 0o750), unix.Mount(host, at, "", unix.MS_BIND|unix.MS_REC, ""))

			requireNoErrors(t, removeVolumes(c))
			if uids := volumes.New(filepath.Join(c.StateDir, "pods"), nil, nil, nil, slog.Default()).Pods(); len(uids) > 0 {
				t.Errorf("got pods %v, want none", uids)
			}
			left, err := removeState(c)
			if err != nil || !slices.Equal(left, []string{"holiday.jpg", "seccomp"}) {
				t.Errorf("got kept files %v, %v, want holiday.jpg and seccomp", left, err)
			}
			entries, err := os.ReadDir(c.StateDir)
			if err != nil || len(entries) != 3 {
				t.Errorf("got entries %v, %v, want 3", entries, err)
			}
			for _, f := range []string{c.ImagesDir + "/a.tar", host + "/precious", host + "/db/precious"} {
				if _, err := os.Stat(f); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// A disk that the operator mounted on the pods directory is emptied, but stays mounted.
func TestReset_KeepsPodsDiskMounted(t *testing.T) {
	c := config.Default()
	c.StateDir = t.TempDir()
	pods := c.StateDir + "/pods"
	requireNoErrors(t, os.Mkdir(pods, 0o755), unix.Mount("tmpfs", pods, "tmpfs", 0, ""))
	t.Cleanup(func() { _ = unix.Unmount(pods, unix.MNT_DETACH) })
	createFile(t, pods+"/stray")
	if left, err := removeState(c); err != nil || len(left) > 0 {
		t.Fatalf("got kept files %v, %v, want none", left, err)
	}
	if is, err := mounts.Is(pods); err != nil || !is {
		t.Errorf("the disk was unmounted: %v", err)
	}
	if l, err := os.ReadDir(pods); err != nil || len(l) > 0 {
		t.Errorf("got files %v, %v, want an empty disk", l, err)
	}
}

// Purging the package must remove the same state files as a reset.
func TestPurge_RemovesSameFilesAsReset(t *testing.T) {
	b, err := os.ReadFile("../../packaging/deb/noded.postrm")
	requireNoErrors(t, err)
	if want := strings.Join(ownState, " "); !strings.Contains(string(b), want) {
		t.Errorf("noded.postrm does not remove %s", want)
	}
}
