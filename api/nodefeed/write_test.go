package nodefeed

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

var testRenewal = Write{UpdateLease, "namespace", []byte("body")}

// writePeer is a testPeer that echoes writes, and is its own transport.
type writePeer struct {
	*testPeer
	revoked, hangs atomic.Bool
}

func newWritePeer(t *testing.T) *writePeer {
	p := &writePeer{testPeer: newTestPeer(t, 1)}
	p.SetReady(true)
	p.Connect(p)
	return p
}

func (p *writePeer) Allows(*http.Request) bool { return !p.revoked.Load() }

func (p *writePeer) Write(ctx context.Context, _ *http.Request, w Write, awaitBatch func()) WriteResult {
	if awaitBatch(); p.hangs.Load() {
		<-ctx.Done()
	}
	return WriteResult{Status: http.StatusOK, Date: time.Now(), Body: append([]byte(w.Namespace+"/"), w.Body...)}
}

func (p *writePeer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.ProtoMajor, r.ContentLength, r.TLS = 2, -1, &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}}
	body, pipe := io.Pipe()
	go func() {
		defer pipe.Close()
		p.ServeHTTP(pipeResponse{httptest.NewRecorder(), pipe}, r)
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

func openSession(ctx context.Context, t *testing.T, host string, transport http.RoundTripper) (_ *WriteClient, ended <-chan error) {
	r, result := newReceiver(), make(chan error, 1)
	c, api := NewWriteClient(r), typedcore.NewForConfigOrDie(&rest.Config{Host: host, Transport: transport})
	go func() { result <- r.Follow(ctx, api.RESTClient(), &Position{}, nil) }()
	poll.Until(t, time.Minute, "the peer has answered", func() bool { return r.PeerReadyWithin(0) || len(result) > 0 })
	return c, result
}

func TestWriteClient_UsesOnlyAPeerThatAcceptsWrites(t *testing.T) {
	p := newWritePeer(t)
	deny := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }
	for name, handler := range map[string]http.HandlerFunc{"current": p.ServeHTTP, "denied": deny,
		"ignores the body": func(w http.ResponseWriter, r *http.Request) {
			r.ContentLength = 0
			p.ServeHTTP(w, r)
		},
	} {
		server := httptest.NewUnstartedServer(handler)
		server.EnableHTTP2 = true
		server.StartTLS()
		t.Cleanup(server.Close)
		ctx, cancel := context.WithCancel(t.Context())
		c, ended := openSession(ctx, t, server.URL, server.Client().Transport)
		if got, err := c.Send(ctx, testRenewal); err != nil || got.Declined() == (name == "current") || !got.Declined() && string(got.Body) != "namespace/body" {
			t.Errorf("%s: got %+v, %v, want only the current peer to echo the write", name, got, err)
		}
		cancel()
		if err := <-ended; apierrors.IsForbidden(err) != (name == "denied") {
			t.Errorf("%s: got %v, want Forbidden only for a denied feed", name, err)
		}
	}
}

func TestSession_EndsWithTheNodesRightsAndDeclinesOpenWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWritePeer(t)
		c, ended := openSession(t.Context(), t, "peer", p)
		if time.Sleep(3 * accessCheckInterval); len(ended) > 0 {
			t.Fatalf("got %v, want an authorized session to stay open", <-ended)
		}
		p.hangs.Store(true)
		p.revoked.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), accessCheckInterval+heartbeatInterval)
		defer cancel()
		if got, err := c.Send(ctx, testRenewal); err != nil || !got.Declined() {
			t.Fatalf("got %+v, %v, want a declined write", got, err)
		}
		if err := <-ended; err == nil {
			t.Error("got no error, want the end of the session to be reported")
		}
	})
}

func TestSession_ServesWritesWhileThePeerDrainsItsWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWritePeer(t)
		ctx, mux := watchmux.WithMux(t.Context())
		defer mux.Close()
		c, ended := openSession(ctx, t, "peer", p)
		p.stop()
		if synctest.Wait(); p.ready.Load() {
			t.Error("a stopping peer reports that it is ready")
		}
		if got, err := c.Send(ctx, testRenewal); err != nil || got.Declined() || len(ended) > 0 {
			t.Errorf("got %+v, %v, want a result and an open session", got, err)
		}
	})
}

func TestWriteClient_AvoidsAStalledOrFullSession(t *testing.T) {
	for _, open := range []int{1, maxOpenWrites} {
		synctest.Test(t, func(t *testing.T) {
			p := newWritePeer(t)
			p.hangs.Store(true)
			c, ended := openSession(t.Context(), t, "peer", p)
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			for range open {
				go func() { _, _ = c.Send(ctx, testRenewal) }() // It gets no result.
			}
			if synctest.Wait(); open < maxOpenWrites {
				giveUp()
				synctest.Wait()
			}
			limited, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			got, err := c.Send(limited, testRenewal)
			if synctest.Wait(); err != nil || !got.Declined() || len(ended) > 0 {
				t.Errorf("%d open writes: got %+v, %v, want a declined write and an open session", open, got, err)
			}
		})
	}
}

func TestSession_EndsAtAnInvalidOrExcessWrite(t *testing.T) {
	for name, frames := range map[string][]Frame{
		"truncated": {{Kind: byte(CreateEvent), Bucket: 9}},
		"too large": {{Kind: byte(CreateEvent), Payload: make([]byte, maxWriteBytes+1)}},
		"too many":  slices.Repeat([]Frame{testRenewal.frame(1)}, maxOpenWrites+1),
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newWritePeer(t)
			p.hangs.Store(true)
			c, ended := openSession(t.Context(), t, "peer", p)
			var err error
			uplink := c.uplink
			for _, f := range frames {
				err = errors.Join(err, uplink.Send(t.Context(), f))
			}
			if synctest.Wait(); err != nil || len(ended) == 0 {
				t.Errorf("%s: got %v, want the session to end after the last frame", name, err)
			}
		})
	}
}

func TestSession_WritesWaitOnlyOnAPeerWithManyNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWritePeer(t)
		c, _ := openSession(t.Context(), t, "peer", p)
		wantDuration := func(kind WriteKind, writes int, least, most time.Duration) {
			t.Helper()
			began := time.Now()
			for range writes {
				if got, err := c.Send(t.Context(), Write{Kind: kind}); err != nil || got.Declined() {
					t.Fatalf("got %+v, %v, want a result", got, err)
				}
			}
			if got := time.Since(began); got < least || got > most {
				t.Errorf("%d writes of kind %c: got %s, want %s to %s", writes, kind, got, least, most)
			}
		}
		wantDuration(UpdateLease, 3, 0, 0)
		for i := range minSessionsForBatches {
			p.register(t.Context(), strconv.Itoa(i), &Session{})
		}
		wantDuration(UpdateLease, 3, 2*leaseBatchInterval, 3*leaseBatchInterval)
		wantDuration(CreateEvent, 300, eventBatchInterval, 2*time.Second)
	})
}

func TestWriteBatcher_StartsAFullBatchAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b writeBatcher
		var started atomic.Int64
		for range maxBatchWrites + 3 {
			go func() {
				b.wait(time.Second)
				started.Add(1)
			}()
		}
		for _, want := range []int64{maxBatchWrites, maxBatchWrites + 3} {
			if synctest.Wait(); started.Load() != want {
				t.Errorf("got %d started writes, want %d", started.Load(), want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestWriteTransport_KeepsTheHeadersThatNodedReads(t *testing.T) {
	date := time.Unix(1e9, 0).UTC()
	transport := WriteTransport{Send: func(*http.Request, Write) (WriteResult, error) {
		return parseResult(WriteResult{Status: http.StatusTooManyRequests, RetryAfterSeconds: 2, Date: date}.frame(1))
	}}
	response, err := (&http.Client{Transport: transport}).Post("https://peer/api/v1/namespaces/a/events", runtime.ContentTypeProtobuf, strings.NewReader("body"))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if h := response.Header; response.StatusCode != http.StatusTooManyRequests || h.Get("Retry-After") != "2" || h.Get("Date") != date.Format(http.TimeFormat) {
		t.Errorf("got %d and %v, want 429, Retry-After 2 and the date %s", response.StatusCode, h, date)
	}
}
