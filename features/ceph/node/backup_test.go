package node

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestSyncFiles_FlushesInAChildProcessThatCanHang(t *testing.T) {
	dir, programs := t.TempDir(), t.TempDir()
	err := errors.Join(os.Mkdir(dir+"/a", 0o700), os.WriteFile(dir+"/a/file", nil, 0o600), os.Symlink("missing", dir+"/link"),
		os.WriteFile(programs+"/sync", []byte("#!/bin/sh\nprintf %s \"$*\" >\"$0.arguments\"\nexec sleep infinity\n"), 0o700))
	if err := errors.Join(err, syncFiles(t.Context(), dir)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- syncFiles(ctx, dir) }()
	poll.UntilNoError(t, 30*time.Second, "the flush", func() error {
		got, err := os.ReadFile(programs + "/sync.arguments")
		if want := fmt.Sprintf("-- %[1]s %[1]s/a %[1]s/a/file", dir); err == nil && string(got) != want {
			return fmt.Errorf("got the arguments %q, want %q", got, want)
		}
		return err
	})
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}

func TestAwaitAccess_AsksUntilTheCopyIsComplete(t *testing.T) {
	var requests atomic.Int32
	leader := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, []hostapi.Handler{
		hostapi.Handle(cephapi.JobAttachRoute, func(_ context.Context, r cephapi.JobAttachRequest) (cephapi.JobAccess, error) {
			if requests.Add(1) < 3 || !r.Copy {
				return cephapi.JobAccess{Copying: r.Copy}, nil
			}
			return cephapi.JobAccess{Volume: "copy"}, nil
		}),
	}))
	defer leader.Close()
	d := backupDriver{leader: hostapi.Endpoint{Client: leader.Client(), URL: leader.URL}}
	if got, err := d.awaitAccess(t.Context(), cephapi.JobAttachRequest{Copy: true}); err != nil || got.Volume != "copy" {
		t.Errorf("got the volume %q and error %v, want the copy", got.Volume, err)
	}
}
