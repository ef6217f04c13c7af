package ceph

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestStage_OutlastsItsCallUntilTheUnstage(t *testing.T) {
	var begun, ended atomic.Int32
	peer := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, []hostapi.Handler{
		hostapi.Handle(cephapi.AttachRoute, func(ctx context.Context, _ cephapi.AttachRequest) (cephapi.Access, error) {
			begun.Add(1)
			defer ended.Add(1)
			select {
			case <-ctx.Done():
			case <-t.Context().Done():
			}
			return cephapi.Access{}, errors.New("ended")
		}),
	}))
	t.Cleanup(peer.Close)
	s := &attachments{dir: t.TempDir(), log: slog.New(slog.DiscardHandler), api: hostapi.Endpoint{Client: peer.Client(), URL: peer.URL}}
	d, target := &driver{attachments: s, serving: t.Context()}, t.TempDir()
	for range 2 {
		call, cancel := context.WithCancel(t.Context())
		result := make(chan error)
		go func() {
			_, err := d.NodeStageVolume(call, &csi.NodeStageVolumeRequest{VolumeId: "shared/v", StagingTargetPath: target})
			result <- err
		}()
		poll.Until(t, time.Minute, "the mount has begun", func() bool { return begun.Load() > 0 })
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want the end of the call", err)
		}
	}
	if all, err := s.list(); err != nil || len(all) != 1 || all[0].Closing || begun.Load() != 1 || ended.Load() != 0 {
		t.Fatalf("got the records %v, error %v, %d mounts begun and %d ended, want one that continues", all, err, begun.Load(), ended.Load())
	}
	t.Setenv("PATH", "") // The unstage must not ask this machine's systemd for the client, and so cannot finish.
	unstage, cancel := context.WithCancel(t.Context())
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		_, _ = d.NodeUnstageVolume(unstage, &csi.NodeUnstageVolumeRequest{StagingTargetPath: target})
	}()
	poll.Until(t, time.Minute, "the mount has ended", func() bool { return ended.Load() == 1 })
	cancel()
	<-finished
}

// silentPeer accepts requests, and never answers.
type silentPeer struct{}

func (silentPeer) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestRequestAccess_GivesUpOnASilentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), stageTimeout)
		defer cancel()
		began := time.Now()
		_, err := (&attachments{api: silentPeer{}}).requestAccess(ctx, &attachment{Pool: cephapi.Shared, Volume: "v"})
		if waited := time.Since(began); err == nil || waited > peerCallTimeout {
			t.Errorf("got the error %v after %v, want one within %v", err, waited, peerCallTimeout)
		}
	})
}
