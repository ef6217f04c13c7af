package certs

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

func TestBulkTransport_EndsAStalledUploadOnlyIfThePeerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs, failed atomic.Bool
		transport, closeTransport := newBulkTransport(func(ctx context.Context) (net.Conn, error) {
			if hangs.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			conn, _ := net.Pipe() // The peer never reads.
			return conn, nil
		})
		defer closeTransport()
		go func() {
			_, err := (&http.Client{Transport: transport}).Post("https://peer/", "", strings.NewReader("data"))
			failed.Store(err != nil)
		}()
		time.Sleep(4 * time.Minute)
		if failed.Load() {
			t.Fatal("got an error while the peer answers, want the upload to wait")
		}
		hangs.Store(true)
		time.Sleep(peers.PingTimeout + 2*bulkProbeInterval)
		if !failed.Load() {
			t.Error("got no error although the peer hangs, want the upload to fail")
		}
	})
}
