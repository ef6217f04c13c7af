package peers

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCheckPeriodically_ConnectsOnlyIfThePeerIsNotReady(t *testing.T) {
	c := newCluster(t, 2)
	s, err := New(c.addrs()[0])
	if err != nil {
		t.Fatal(err)
	}
	var handshakes atomic.Int64
	client := NewClient(ClientConfig{Set: s, Roots: func() *x509.CertPool { handshakes.Add(1); return c.ca.Pool() }})
	first := getAnyhow(t, client)
	handshakes.Store(0)
	if client.checkPeriodically(t.Context()); handshakes.Load() != 0 {
		t.Errorf("got %d handshakes with a ready peer, want none", handshakes.Load())
	}
	if err := s.Update(c.addrs()); err != nil {
		t.Fatal(err)
	}
	c.peer(first).sick.Store(true)
	client.skipCheck = func(skipped int) bool { return skipped == 0 }
	if client.checkPeriodically(t.Context()); s.Current() != first {
		t.Errorf("got the peer %q after a skipped check, want %q", s.Current(), first)
	}
	client.checkPeriodically(t.Context())
	if got, err := get(t, client); err != nil || got != c.addrs()[1] {
		t.Errorf("got an answer from %q, %v; want the other peer", got, err)
	}
}

func TestRun_ReconsidersASkippedCheckSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New("127.0.0.1:1") // The client has no connection, so a check sends nothing.
		if err != nil {
			t.Fatal(err)
		}
		began, asked := time.Now(), make(chan time.Duration)
		client := NewClient(ClientConfig{Set: s, SkipCheck: func(skipped int) bool {
			asked <- time.Since(began)
			return skipped < 2
		}})
		go client.Run(t.Context(), 15*time.Second)
		for _, seconds := range []int{15, 20, 25, 40, 45} {
			if got, want := <-asked, time.Duration(seconds)*time.Second; got != want {
				t.Errorf("got a decision after %s, want %s", got, want)
			}
		}
	})
}

func TestRun_SavesThePeersAgainAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "peers.json")
		s, err := Open(path, "127.0.0.1:1") // The client has no connection, so a check sends nothing.
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(path, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := s.Update([]string{"127.0.0.1:2"}); err == nil {
			t.Fatal("got no error although a directory is in the file's place")
		}
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		go NewClient(ClientConfig{Set: s}).Run(t.Context(), 15*time.Second)
		time.Sleep(16 * time.Second)
		synctest.Wait()
		restarted, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := restarted.Candidates(); !slices.Contains(got, "127.0.0.1:2") {
			t.Errorf("got the peers %v after a restart, want the learned one among them", got)
		}
	})
}
