//go:build system

package ceph_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// readCapture follows the protocol of a node that backs up a volume.
func readCapture(t *testing.T, volumes ceph.Volumes, s ceph.Snapshot) (nodeClient, ceph.Access) {
	t.Helper()
	a := attachment(s.Name, "node1")
	access, err := volumes.GrantCapture(t.Context(), s.Volume, a)
	must(t, err)
	if _, shared := volumes.(ceph.FileSystem); !shared {
		client, address := openImage(t, access)
		must(t, access.Register(t.Context(), a, address))
		return client, access
	}
	client, address := mountDirectory(t, access)
	must(t, access.Register(t.Context(), a, address))
	if client.write("forbidden") == nil {
		t.Error("the reader of a capture has written to the volume, want an error")
	}
	dirs, err := filepath.Glob(filepath.Join(client.dir, ceph.CapturePattern(s.Name)))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("got the directories %v and error %v, want one", dirs, err)
	}
	return snapshotReader{client, dirs[0]}, access
}

type snapshotReader struct {
	*fuseClient
	snapshotDir string
}

func (r snapshotReader) read() (string, error) { return (&fuseClient{dir: r.snapshotDir}).read() }

func testCapture(t *testing.T, c *cephtest.Cluster, volumes ceph.Volumes, kind string) {
	ctx, s := t.Context(), ceph.Snapshot{Volume: kind + "-captured", Name: "backup-" + kind}
	must(t, volumes.Create(ctx, s.Volume, 16*mib, nil))
	pod := attach(t, volumes, attachment(s.Volume, "node1"))
	must(t, pod.write("before"))
	must(t, volumes.CreateSnapshot(ctx, s))
	must(t, pod.write("after"))
	reader, access := readCapture(t, volumes, s)
	must(t, pod.write("during"))
	pod.close()

	must(t, volumes.Revoke(ctx, s.Volume, ceph.AnyAttachment)) // The pod moves to another node.
	wantText(t, reader, "before")
	if pool, isBlock := volumes.(ceph.BlockPool); isBlock {
		must(t, reader.write("replayed"))
		if _, err := cephtest.Run(t, access.Client, "rbd", "image-meta", "set", pool.Name+"/"+s.Volume+"/data", "key", "value"); err == nil {
			t.Error("the reader of a capture has changed the volume, want an error")
		}
	}

	must(t, volumes.Delete(ctx, s.Volume))
	reader.close()
	twice(t, func() error { return volumes.DeleteCapture(ctx, s) })
	all, err := c.Admin.Attachments(ctx)
	must(t, err)
	for a, revoked := range all {
		if revoked && (a.Volume == s.Volume || a.Volume == s.Name) { // The node does this.
			must(t, c.Admin.Release(ctx, a, true))
		}
	}
	list := []string{"rbd", "namespace", "ls", c.BlockPool.Name}
	if _, shared := volumes.(ceph.FileSystem); shared {
		list = []string{"ceph", "fs", "subvolume", "ls", c.FileSystem.Name, "tripod"}
	}
	poll.UntilNoError(t, cephtest.Timeout, "Ceph has nothing left of the volume and its capture", func() error {
		for line := range strings.Lines(c.Run(t, list[0], list[1:]...) + c.Run(t, "ceph", "auth", "ls")) {
			if strings.Contains(line, s.Volume) || strings.Contains(line, s.Name) {
				return fmt.Errorf("got %s", line)
			}
		}
		return nil
	}, poll.Every(time.Second))
}

// Ceph 16 denies a user that is limited to a path the files in a deleted directory of a snapshot, unless its client has
// cached them (Ceph's bug 66828). That must be an error that fails the backup, and must not affect a copy.
func testCaptureOfDeletedDirectory(t *testing.T, c *cephtest.Cluster) {
	ctx, volumes, s := t.Context(), c.FileSystem, ceph.Snapshot{Volume: "pruned", Name: "backup-pruned"}
	must(t, volumes.Create(ctx, s.Volume, 16*mib, nil))
	pod := attach(t, volumes, attachment(s.Volume, "node1")).(*fuseClient)
	files := []string{"a/text", "a/b/text", "a/b/c/text"}
	must(t, os.MkdirAll(pod.dir+"/a/b/c", 0o755))
	for _, name := range files {
		must(t, (&fuseClient{dir: filepath.Dir(pod.dir + "/" + name)}).write(name))
	}
	must(t, volumes.CreateSnapshot(ctx, s))
	reader, _ := readCapture(t, volumes, s)
	must(t, os.RemoveAll(pod.dir+"/a"))
	must(t, volumes.Create(ctx, "pruned-copy", 16*mib, &s))
	copied := attach(t, volumes, attachment("pruned-copy", "node1")).(*fuseClient)
	for _, name := range files {
		wantText(t, &fuseClient{dir: filepath.Dir(copied.dir + "/" + name)}, name)
		got, err := (&fuseClient{dir: filepath.Dir(reader.(snapshotReader).snapshotDir + "/" + name)}).read()
		if got != name && !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: got %q and error %v, want its text or a denial", name, got, err)
		}
	}
}

func testCopiedCapture(t *testing.T, c *cephtest.Cluster) {
	ctx, volumes, s := t.Context(), c.FileSystem, ceph.Snapshot{Volume: "churning", Name: "backup-churning"}
	must(t, volumes.Create(ctx, s.Volume, 16*mib, nil))
	pod := attach(t, volumes, attachment(s.Volume, "node1")).(*fuseClient)
	dirs := []string{"before", "before/b", "after", "after/b/c"}
	for _, dir := range dirs {
		must(t, os.MkdirAll(pod.dir+"/"+dir, 0o755))
		must(t, (&fuseClient{dir: pod.dir + "/" + dir}).write(dir))
	}
	must(t, volumes.CreateSnapshot(ctx, s))
	must(t, os.RemoveAll(pod.dir+"/before"))
	must(t, volumes.CopyCapture(ctx, s))
	reader, _ := readCapture(t, volumes, ceph.Snapshot{Volume: s.Name, Name: s.Name})
	must(t, os.RemoveAll(pod.dir+"/after"))
	for _, dir := range dirs {
		wantText(t, &fuseClient{dir: reader.(snapshotReader).snapshotDir + "/" + dir}, dir)
	}

	reader.close()
	must(t, volumes.DeleteCapture(ctx, s))
	twice(t, func() error { return volumes.DeleteCaptureCopy(ctx, s.Name) })
	if got := c.Run(t, "ceph", "fs", "subvolume", "ls", volumes.Name, "tripod"); strings.Contains(got, s.Name) {
		t.Errorf("got the subvolumes %s, want no copy", got)
	}
}
