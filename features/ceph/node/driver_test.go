package node

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestStage_OutlastsItsCallUntilTheUnstage(t *testing.T) {
	peer := silentPeer{requests: make(chan context.Context, 2)}
	s := &attachments{dir: t.TempDir(), log: slog.New(slog.DiscardHandler), api: peer}
	d, target := &driver{attachments: s, serving: t.Context()}, t.TempDir()
	var mount context.Context
	for range 2 {
		call, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() {
			_, err := d.NodeStageVolume(call, &csi.NodeStageVolumeRequest{VolumeId: "shared/v", StagingTargetPath: target})
			result <- err
		}()
		if mount == nil {
			mount = <-peer.requests
		}
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want the end of the call", err)
		}
	}
	if all, err := s.list(); err != nil || len(all) != 1 || len(peer.requests) > 0 || mount.Err() != nil {
		t.Fatalf("got the records %v, error %v, %d more mounts and the end %v, want one mount that continues", all, err, len(peer.requests), mount.Err())
	}
	t.Setenv("PATH", "") // The unstage must not ask this machine's systemd for the client, and so cannot finish.
	unstage, cancel := context.WithCancel(t.Context())
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		_, _ = d.NodeUnstageVolume(unstage, &csi.NodeUnstageVolumeRequest{StagingTargetPath: target})
	}()
	poll.Until(t, time.Minute, "the mount has ended", func() bool { return errors.Is(mount.Err(), context.Canceled) })
	cancel()
	<-finished
}

// silentPeer passes on the context of each request, and never answers.
type silentPeer struct{ requests chan context.Context }

func (p silentPeer) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	p.requests <- r.Context()
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestRequestAccess_GivesUpOnASilentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), stageTimeout)
		defer cancel()
		began := time.Now()
		_, err := (&attachments{api: silentPeer{requests: make(chan context.Context, 1)}}).requestAccess(ctx, &attachment{Pool: cephapi.Shared, Volume: "v"})
		if waited := time.Since(began); err == nil || waited > peerCallTimeout {
			t.Errorf("got the error %v after %v, want one within %v", err, waited, peerCallTimeout)
		}
	})
}
