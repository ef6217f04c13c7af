package peers

import "testing"

// A check would outlive a short-lived Client, and open a connection that nobody closes.
func TestClient_FailureOfOnlyPeerStartsNoCheck(t *testing.T) {
	c := newCluster(t, 1)
	client, _ := countingClient(t, c, 0)
	c.peers[0].sick.Store(true)
	if _, err := get(t, client); err == nil {
		t.Fatal("got an answer from a failing peer, want an error")
	}
	client.mu.Lock()
	defer client.mu.Unlock()
	if client.probing || !client.probed.IsZero() {
		t.Error("got a check, want none without another peer to switch to")
	}
}

func TestClient_SwitchEndsBackoff(t *testing.T) {
	c := newCluster(t, 2)
	client, _ := countingClient(t, c, 0)
	statuses := client.pacer.class("PATCH pods")
	statuses.slowDown(maxPause)
	client.checkBackoff.record(true)

	peers := client.set.Candidates()
	client.switchPeer(peers[0], peers[1])
	if pause, err := statuses.wait(t.Context()); pause != 0 || err != nil {
		t.Errorf("got a pause of %v and error %v at the new peer, want neither", pause, err)
	}
	if client.checkBackoff.active() {
		t.Error("got suspended checks, want the new peer to be checked")
	}
}
