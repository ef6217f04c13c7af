package nodefeed

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/pki"
)

func newReceiver() *Receiver { return NewReceiver(slog.New(slog.DiscardHandler)) }

// settingsPeer is a testPeer that publishes a CA generation, and is its own transport.
type settingsPeer struct {
	*testPeer
	generation atomic.Int64 // zero makes the CAs unreadable
	changes    chan struct{}
	requests   atomic.Int64
}

func newSettingsPeer(t *testing.T, generation int64) *settingsPeer {
	p := &settingsPeer{testPeer: newTestPeer(t, 3), changes: make(chan struct{}, 1)}
	p.generation.Store(generation)
	p.SetReady(true)
	go p.PublishSettings(t.Context(), func(context.Context) (Settings, error) {
		if n := p.generation.Load(); n != 0 {
			return Settings{Trust: &pki.Trust{Generation: int(n)}}, nil
		}
		return Settings{Supply: &Supply{Images: true}}, errors.New("the CAs are unreadable")
	}, p.changes, slog.New(slog.DiscardHandler))
	return p
}

type pipeResponse struct {
	*httptest.ResponseRecorder
	pipe io.Writer
}

func (w pipeResponse) Write(b []byte) (int, error) { return w.pipe.Write(b) }

func (p *settingsPeer) RoundTrip(r *http.Request) (*http.Response, error) {
	p.requests.Add(1)
	body, pipe := io.Pipe()
	go func() {
		defer pipe.Close()
		LimitAge(p).ServeHTTP(pipeResponse{httptest.NewRecorder(), pipe}, r)
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

// serve connects r to the peer until disconnect is called.
func (p *settingsPeer) serve(t *testing.T, r *Receiver) (disconnect func()) {
	ctx, cancel := context.WithCancel(t.Context())
	api := typedcore.NewForConfigOrDie(&rest.Config{Host: "http://peer", QPS: -1, Transport: p}).RESTClient()
	go func() {
		if err := r.Follow(ctx, api, &Position{}, nil); ctx.Err() == nil && t.Context().Err() == nil {
			t.Errorf("the stream ended with %v, want it to continue", err)
		}
	}()
	return func() {
		cancel()
		synctest.Wait()
	}
}

func wantGeneration(t *testing.T, r *Receiver, want int) {
	t.Helper()
	time.Sleep(3 * settingsReadPause)
	if got, _ := r.Settings(); got.Trust == nil || got.Trust.Generation != want {
		t.Fatalf("got the CAs %+v, want generation %d", got.Trust, want)
	}
}

func TestSettings_OlderValuesNeedAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stale, current, r := newSettingsPeer(t, 1), newSettingsPeer(t, 2), newReceiver()
		for i, p := range []*settingsPeer{stale, current} {
			disconnect := p.serve(t, r)
			wantGeneration(t, r, i+1)
			disconnect()
		}
		stale.noQuorum.Store(true)
		stale.serve(t, r)
		time.Sleep(2 * settingsResyncInterval)
		wantGeneration(t, r, 2)
		stale.noQuorum.Store(false) // The cluster was restored.
		wantGeneration(t, r, 1)
	})
}

func TestSettings_NewStreamGetsNoResultOfAnEarlierRead(t *testing.T) {
	p := newTestPeer(t, 0)
	early, late := &Session{}, &Session{}
	p.register(t.Context(), "early", early)
	err := p.publishSettingsOnce(t.Context(), func(context.Context) (Settings, error) {
		p.register(t.Context(), "late", late)
		return Settings{}, nil
	})
	if err != nil || early.settings.Load() == nil || late.settings.Load() != nil {
		t.Errorf("got %v, %v and the error %v; want settings only for the first stream", early.settings.Load(), late.settings.Load(), err)
	}
}

func TestSettings_UnreadableFieldIsKeptAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := newSettingsPeer(t, 1), newReceiver()
		p.serve(t, r)
		wantGeneration(t, r, 1)
		p.generation.Store(0)
		signal(p.changes)
		wantGeneration(t, r, 1)
		if got, _ := r.Settings(); got.Supply == nil {
			t.Error("got no supply settings, want the fields that were readable")
		}
		p.generation.Store(2)
		wantGeneration(t, r, 2)
	})
}

func TestReceiver_FollowsThePeersReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := newSettingsPeer(t, 1), newReceiver()
		disconnect := p.serve(t, r)
		for _, want := range []bool{true, false, true} {
			p.SetReady(want)
			synctest.Wait()
			if got := r.PeerReadyWithin(0); got != want {
				t.Errorf("got ready %v, want %v", got, want)
			}
		}
		if disconnect(); r.PeerReadyWithin(0) || !r.PeerReadyWithin(time.Second) {
			t.Error("the readiness did not end together with the stream")
		}
	})
}

func TestReceiver_OutageLastsUntilAStreamHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := newSettingsPeer(t, 1), newReceiver()
		wantOutageAfterAMinute := func(when string, want time.Duration) {
			t.Helper()
			if <-time.After(time.Minute); r.Outage() != want {
				t.Errorf("%s: got an outage of %v, want %v", when, r.Outage(), want)
			}
		}
		refuse := func(status statusTransport) {
			api := typedcore.NewForConfigOrDie(&rest.Config{Host: "http://peer", QPS: -1, Transport: status}).RESTClient()
			if err := r.Follow(t.Context(), api, &Position{}, nil); err == nil {
				t.Fatalf("got no error for status %d", status)
			}
		}
		disconnect := p.serve(t, r)
		wantOutageAfterAMinute("connected", 0)
		disconnect()
		wantOutageAfterAMinute("disconnected", time.Minute)
		refuse(http.StatusServiceUnavailable)
		wantOutageAfterAMinute("after a failed attempt", 2*time.Minute)
		disconnect = p.serve(t, r)
		wantOutageAfterAMinute("connected again", 0)
		disconnect()
		refuse(http.StatusForbidden)
		wantOutageAfterAMinute("on a peer that denies the feed", 0)
	})
}

// statusTransport answers every request with an HTTP status.
type statusTransport int

func (s statusTransport) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: int(s), Body: http.NoBody}, nil
}

func TestReceiver_DenialLastsUntilAStreamOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := newSettingsPeer(t, 1), newReceiver()
		for _, step := range []struct {
			status     statusTransport
			wantDenial bool
		}{
			{status: http.StatusServiceUnavailable},
			{status: http.StatusForbidden, wantDenial: true},
			{status: http.StatusServiceUnavailable, wantDenial: true},
		} {
			api := typedcore.NewForConfigOrDie(&rest.Config{Host: "http://peer", QPS: -1, Transport: step.status}).RESTClient()
			if err := r.Follow(t.Context(), api, &Position{}, nil); err == nil || (r.Denial() != nil) != step.wantDenial {
				t.Errorf("status %d: got %v and the denial %v, want an error and denial %t", step.status, err, r.Denial(), step.wantDenial)
			}
		}
		p.serve(t, r)
		wantGeneration(t, r, 1)
		if err := r.Denial(); err != nil {
			t.Errorf("got %v with an open stream, want no denial", err)
		}
	})
}

func TestFollow_ReopensAtTheMaximumAgeWithoutResendingSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := newSettingsPeer(t, 1), newReceiver()
		p.serve(t, r)
		wantGeneration(t, r, 1)
		_, changed := r.Settings()
		time.Sleep(3 * time.Hour)
		if got := p.requests.Load(); got < 4 || got > 7 || !r.PeerReadyWithin(0) {
			t.Errorf("got %d requests and ready %v, want 4 to 7 and a ready peer", got, r.PeerReadyWithin(0))
		}
		select {
		case <-changed:
			t.Error("the node received the same settings again")
		default:
		}
	})
}

func TestLimitAge_EndsWithTheClientCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := httptest.NewRequest(http.MethodGet, Path, nil), time.Now()
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{NotAfter: began.Add(time.Minute)}}}
		for _, want := range []int{http.StatusOK, http.StatusUnauthorized} {
			w := httptest.NewRecorder()
			LimitAge(newTestPeer(t, 1)).ServeHTTP(w, r)
			if got := time.Since(began); got != time.Minute || w.Code != want {
				t.Errorf("got status %d after %s, want %d after a minute", w.Code, got, want)
			}
		}
	})
}

func TestFetchSettings_WaitsForAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSettingsPeer(t, 7)
		api := typedcore.NewForConfigOrDie(&rest.Config{Host: "http://peer", QPS: -1, Transport: p}).RESTClient()
		p.noQuorum.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if got, err := FetchSettings(ctx, api); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %+v and %v without a quorum, want a timeout", got, err)
		}
		p.noQuorum.Store(false)
		if got, err := FetchSettings(t.Context(), api); err != nil || got.Trust == nil || got.Trust.Generation != 7 {
			t.Errorf("got %+v and %v, want generation 7", got, err)
		}
	})
}
