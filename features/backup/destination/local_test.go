package destination

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestDirectory_PermissionErrorAdvisesMounting(t *testing.T) {
	if err := (localFS{}).explain(fs.ErrPermission, "/mnt/backup"); !strings.Contains(err.Error(), "denied: mount the backup disk") {
		t.Errorf("got %v, want advice to mount the disk first", err)
	}
}

func TestDirectory_HungCallsCanBeCancelledAndAreLimited(t *testing.T) {
	dir, local := t.TempDir(), newLocalFS()
	s, calls := newStore(dir, &fileBackend{root: dir, connector: local}), local.calls
	// Opening a FIFO blocks until it has a writer, as opening a file does on a dead NFS mount.
	if err := syscall.Mkfifo(dir+"/hung", 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	results := make(chan error, maxLocalCalls)
	for range maxLocalCalls / 2 {
		go func() { _, err := s.Get(ctx, "hung", 0, 0); results <- err }()
		go func() { results <- s.List(ctx, "hung", func(sitebackup.Object) error { return nil }) }()
	}
	poll.Until(t, time.Minute, "all calls hang", func() bool { return calls.Load() == maxLocalCalls })
	cancel()
	poll.Until(t, time.Minute, "all calls return", func() bool { return len(results) == maxLocalCalls })
	for range maxLocalCalls {
		if err := <-results; !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want %v", err, context.Canceled)
		}
	}
	if _, err := s.Stat(t.Context(), "hung"); err == nil || !strings.Contains(err.Error(), "too many calls") {
		t.Errorf("got %v, want a refusal", err)
	}
	writer, err := os.OpenFile(dir+"/hung", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	poll.UntilNoError(t, time.Minute, "the directory works again", func() error { _, err := s.Stat(t.Context(), "hung"); return err })
}

func TestDirectory_AbandonedChangeCannotOvertakeALaterOne(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		local := newLocalFS()
		s := newStore(dir, &fileBackend{root: dir, connector: local})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		local.ctx = ctx
		mountReturns := make(chan struct{})
		hungRemoval := func() error {
			<-mountReturns
			return os.RemoveAll(dir + "/object")
		}
		if err := local.change(hungRemoval); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want an abandoned call", err)
		}
		written := make(chan error)
		go func() { written <- s.Put(t.Context(), "object", strings.NewReader("new"), 3) }()
		synctest.Wait()
		close(mountReturns)
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := s.Stat(t.Context(), "object"); err != nil {
			t.Errorf("got %v, want the object that was written after the removal was abandoned", err)
		}
	})
}
