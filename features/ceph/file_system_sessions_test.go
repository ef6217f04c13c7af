//go:build system

package ceph_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// evictionWait is less than the minute after which a metadata server can evict a silent client by itself.
const evictionWait = 30 * time.Second

// sessionsOf returns the addresses of a user's clients at the active metadata server.
func sessionsOf(t *testing.T, c *cephtest.Cluster, user string) (addresses []string) {
	t.Helper()
	var sessions []struct {
		Inst     string
		Metadata struct {
			User string `json:"entity_id"`
		} `json:"client_metadata"`
	}
	must(t, json.Unmarshal([]byte(c.Run(t, "ceph", "tell", "mds."+c.FileSystem.Name+":0", "session", "ls")), &sessions))
	for _, s := range sessions {
		if s.Metadata.User == user {
			addresses = append(addresses, s.Inst[strings.LastIndex(s.Inst, ":0/"):])
		}
	}
	return addresses
}

func awaitCopySessions(t *testing.T, c *cephtest.Cluster, want int, timeout time.Duration) {
	t.Helper()
	poll.Until(t, timeout, fmt.Sprintf("copies have %d sessions", want), func() bool {
		return len(sessionsOf(t, c, "tripod-copy."+c.FileSystem.Name)) == want
	})
}

// startEndlessCopy copies a sparse file of 512 GiB, and returns when the copy has a session.
func startEndlessCopy(t *testing.T, c *cephtest.Cluster, volume string) (cancel func()) {
	fs, from := c.FileSystem, ceph.Snapshot{Volume: volume + "-source", Name: "s"}
	must(t, fs.Create(t.Context(), from.Volume, 1<<41, nil))
	source := attach(t, fs, attachment(from.Volume, "a")).(*fuseClient)
	must(t, source.write("text"))
	must(t, os.Truncate(source.dir+"/text", 1<<39))
	source.close()
	must(t, fs.CreateSnapshot(t.Context(), from))
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := fs.Create(ctx, volume, mib, &from); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want the copy to last until it is canceled", err)
		}
	}()
	cancel = func() { stop(); <-done }
	t.Cleanup(cancel)
	poll.Until(t, cephtest.Timeout, "the copy has recorded its client", func() bool {
		return strings.Contains(c.Run(t, "ceph", "config-key", "ls"), "tripod/copies/"+volume)
	})
	awaitCopySessions(t, c, 1, cephtest.Timeout)
	return cancel
}

func testCanceledCopy(t *testing.T, c *cephtest.Cluster) {
	cancel := startEndlessCopy(t, c, "canceled")
	must(t, c.FileSystem.RemoveAbandonedCopies(t.Context()))
	if got := c.Run(t, "ceph", "fs", "subvolume", "ls", c.FileSystem.Name, "tripod"); !strings.Contains(got, "canceled.partial-") {
		t.Errorf("got the subvolumes %s, want the copy in progress among them", got)
	}
	cancel()
	awaitCopySessions(t, c, 0, evictionWait)
}

func testAbandonedCopy(t *testing.T, c *cephtest.Cluster) {
	ctx, fs := t.Context(), c.FileSystem
	cancel := startEndlessCopy(t, c, "abandoned")
	path := os.Getenv("PATH")
	t.Setenv("PATH", t.TempDir()) // Like a leader that crashes, this one can run no further command.
	cancel()
	t.Setenv("PATH", path)
	awaitCopySessions(t, c, 1, evictionWait)
	must(t, fs.RemoveAbandonedCopies(ctx))
	awaitCopySessions(t, c, 0, evictionWait)

	from := ceph.Snapshot{Volume: "small", Name: "s"}
	must(t, errors.Join(fs.Create(ctx, from.Volume, mib, nil), fs.CreateSnapshot(ctx, from), fs.Create(ctx, "finished", mib, &from)))
	must(t, c.Admin.DeleteCommandUsers(ctx))
	root, _ := mountDirectory(t, ceph.Access{Client: c.Admin, Path: "/volumes"})
	left := strings.Fields(c.Run(t, "ceph", "config-key", "ls") + c.Run(t, "ceph", "auth", "ls"))
	for _, dir := range []string{root.dir, root.dir + "/tripod"} {
		entries, err := os.ReadDir(dir)
		must(t, err)
		for _, e := range entries {
			left = append(left, e.Name())
		}
	}
	for _, name := range left {
		if strings.Contains(name, ".partial-") || strings.HasPrefix(name, "client.tripod-") {
			t.Errorf("got %s, want nothing left of the copies", name)
		}
	}
}

func testEvictedManager(t *testing.T, c *cephtest.Cluster) {
	ctx, fs := t.Context(), c.FileSystem
	must(t, fs.Create(ctx, "managed", mib, nil))
	wantBlocked := func(want bool) (instance uint64) {
		t.Helper()
		poll.Until(t, evictionWait, fmt.Sprint("a client of the manager is on the blocklist: ", want), func() bool {
			var err error
			instance, err = c.Admin.BlockedManager(ctx)
			return err == nil && (instance != 0) == want
		})
		return instance
	}
	wantBlocked(false)
	for _, address := range sessionsOf(t, c, cephtest.Hosts[0]) {
		c.Run(t, "ceph", "osd", "blocklist", "add", "127.0.0.1"+address)
	}
	instance := wantBlocked(true)
	poll.Until(t, evictionWait, "the manager fails its commands", func() bool {
		_, err := fs.Size(ctx, "managed")
		return err != nil
	})
	twice(t, func() error { return c.Admin.RestartManager(ctx, instance) })
	awaitManager := func() error { _, err := fs.Size(ctx, "managed"); return err }
	poll.UntilNoError(t, cephtest.Timeout, "the manager serves the file system", awaitManager, poll.Every(time.Second))
	wantBlocked(false)
}
