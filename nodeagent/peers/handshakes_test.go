package peers

import (
	"context"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// countingClient returns a connected client whose handshakes take at least delay, and the number of further handshakes.
func countingClient(t *testing.T, c *cluster, delay time.Duration) (*Client, *atomic.Int64) {
	s, err := New(c.addrs()...)
	if err != nil {
		t.Fatal(err)
	}
	var handshakes atomic.Int64
	client := NewClient(ClientConfig{Set: s, Roots: func() *x509.CertPool {
		handshakes.Add(1)
		<-time.After(delay)
		return c.ca.Pool()
	}})
	t.Cleanup(client.CloseConnections)
	getAnyhow(t, client)
	handshakes.Store(0)
	return client, &handshakes
}

func TestClient_FailoverCostsAtMostTwoHandshakes(t *testing.T) {
	for _, delay := range []time.Duration{0, 700 * time.Millisecond, 2500 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 4)
			client, handshakes := countingClient(t, c, delay)
			dead := c.peer(client.set.Current()).srv
			dead.CloseClientConnections()
			dead.Close()
			var informers sync.WaitGroup
			for range 11 {
				informers.Go(func() { getAnyhow(t, client) })
			}
			if informers.Wait(); handshakes.Load() > 2 {
				t.Errorf("got %d handshakes, want at most 2", handshakes.Load())
			}
		})
	}
}

func TestClient_ElectionAfterAFailoverCostsNoFurtherHandshake(t *testing.T) {
	c := newCluster(t, 3)
	client, handshakes := countingClient(t, c, 0)
	dead := c.peer(client.set.Current()).srv
	dead.CloseClientConnections()
	dead.Close()
	getAnyhow(t, client)
	survivor, before := client.set.Current(), handshakes.Load()
	c.peer(survivor).sick.Store(true) // It has not learned of the new leader yet.
	client.checkPeriodically(t.Context())
	client.leaveIfStillSilent(t.Context(), survivor, 0)
	client.leaveIfStillSilent(t.Context(), survivor, attemptsPerPeer)
	if got := handshakes.Load() - before; got != 0 || client.set.Current() != survivor {
		t.Fatalf("got %d further handshakes and the peer %s, want none and %s", got, client.set.Current(), survivor)
	}
	client.set.mu.Lock()
	client.set.failedOverAt = time.Now().Add(-failoverSettleTime)
	client.set.mu.Unlock()
	if client.checkPeriodically(t.Context()); client.set.Current() == survivor {
		t.Error("the node stays with a peer that is still not ready after the election")
	}
}

func TestClient_LingeringConnectionToTheLostPeerCostsNoHandshake(t *testing.T) {
	c := newCluster(t, 3)
	client, handshakes := countingClient(t, c, 0)
	lost := client.set.Current()
	unread, _ := net.Pipe()
	lingering := client.set.track(unread, lost)
	client.set.mu.Lock()
	lingering.up = true
	client.set.mu.Unlock()
	c.peer(lost).srv.CloseClientConnections()
	c.peer(lost).srv.Close()
	getAnyhow(t, client)
	if client.Check(t.Context()); handshakes.Load() != 1 {
		t.Errorf("got %d handshakes, want only that of the failover", handshakes.Load())
	}
}

func TestClient_FailoverEndsARunningComparison(t *testing.T) {
	c := newCluster(t, 3)
	client, handshakes := countingClient(t, c, 0)
	lost := client.set.Current()
	c.peer(lost).srv.CloseClientConnections()
	c.peer(lost).srv.Close()
	getAnyhow(t, client)
	if client.replace(t.Context(), lost, client.transport, io.EOF, c.addrs()); handshakes.Load() != 1 {
		t.Errorf("got %d handshakes, want only that of the failover", handshakes.Load())
	}
}

func TestHandshakeGate_SpacesConnectionsThatArriveTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, began, starts := newHandshakeGate(), time.Now(), make(chan time.Duration, 3)
		for range 3 {
			go func() {
				_, _ = gate.run(t.Context(), func(time.Duration) (net.Conn, error) {
					starts <- time.Since(began)
					<-t.Context().Done()
					return nil, io.EOF
				})
			}()
		}
		for _, want := range []time.Duration{0, firstHandshakeWait, firstHandshakeWait + laterHandshakeWait} {
			if got := <-starts; got != want {
				t.Errorf("a handshake started after %s, want %s", got, want)
			}
		}
	})
}

func TestClient_ProbesCostOneHandshakePerPeer(t *testing.T) {
	c := newCluster(t, 3)
	client, handshakes := countingClient(t, c, 0)
	for _, p := range c.peers {
		p.sick.Store(true)
	}
	for attempt := range 3 {
		client.Check(t.Context())
		client.leaveIfStillSilent(t.Context(), client.set.Current(), attempt)
	}
	if got := handshakes.Load(); got != 2 {
		t.Errorf("got %d handshakes, want one for each of the two other peers", got)
	}
}

func TestClient_FullConnectionDoesNotBlockRequests(t *testing.T) {
	client, handshakes := countingClient(t, newCluster(t, 1), 0)
	for range 300 { // The server allows 250 streams per connection.
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+ServerName+"/stall", nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := client.RoundTrip(req); err != nil {
			t.Fatal(err)
		}
	}
	if got := handshakes.Load(); got != 1 {
		t.Errorf("got %d further connections, want 1", got)
	}
}

func TestClient_WaitingRequestsShareAFailedDial(t *testing.T) {
	c := newCluster(t, 1)
	client, handshakes := countingClient(t, c, time.Second)
	c.ca = newCluster(t, 0).ca
	client.probed = time.Now().Add(time.Hour) // No check adds a dial.
	client.CloseConnections()
	var requests sync.WaitGroup
	for range 11 {
		requests.Go(func() {
			if _, err := get(t, client); err == nil {
				t.Error("got an answer from an untrusted peer")
			}
		})
	}
	if requests.Wait(); handshakes.Load() > 2 {
		t.Errorf("got %d handshakes, want at most 2", handshakes.Load())
	}
}

func TestProbeDialer_PausesAfterASlowHandshake(t *testing.T) {
	handshakes := 0
	d := probeDialer{peer: newCluster(t, 1).addrs()[0], handshake: func(context.Context, net.Conn) (net.Conn, error) {
		handshakes++
		<-time.After(probeTimeout + time.Millisecond)
		return nil, io.EOF
	}}
	for range 2 {
		if _, err := d.dial(t.Context(), "", ""); err == nil || handshakes != 1 {
			t.Errorf("got %v after %d handshakes, want an error after 1", err, handshakes)
		}
	}
}
