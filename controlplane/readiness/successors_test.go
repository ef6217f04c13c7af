package readiness

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestSuccessors_OnlyReadyVotersThatWouldKeepTheLeadership(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/ready/readyz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/starting/readyz", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	server := httptest.NewServer(mux)
	defer server.Close()
	var peers []raftfsm.PeerStatus
	add := func(name, path string) *raftfsm.PeerStatus {
		member := raftfsm.Member{ID: raftfsm.PeerID(len(peers) + 1), Name: name, Voter: true, APIURLs: []string{server.URL + path}}
		peers = append(peers, raftfsm.PeerStatus{Member: member, Reachable: true, DiskFree: 1 << 30})
		return &peers[len(peers)-1]
	}
	self := add("self", "/ready").Member.ID
	add("starting", "/starting")
	add("nearly full disk", "/ready").DiskFree = 100 << 20
	add("unreachable", "/ready").Reachable = false
	add("non-voter", "/ready").Member.Voter = false
	add("no address", "/ready").Member.APIURLs = nil
	add("fit", "/ready")
	if got := Successors(t.Context(), server.Client(), self, peers); len(got) != 1 || got[0].Name != "fit" {
		t.Errorf("got %+v, want only the peer named fit", got)
	}
}

func TestStepDownTarget_AvoidsPeersThatAreNotReady(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/r/readyz", func(http.ResponseWriter, *http.Request) {})
	server := httptest.NewServer(mux)
	defer server.Close()
	// Each letter is a voter that is ready (r), starting (s) or down (d). The first one leads.
	for peers, want := range map[string]struct {
		target  raftfsm.PeerID
		refused bool
	}{
		"rsr": {target: 3}, "srs": {target: 2}, "rss": {refused: true}, "rsd": {refused: true},
		"rrr": {}, "rrd": {}, "sss": {}, "r": {},
	} {
		status := raftfsm.Status{Leader: 1}
		for i, c := range peers {
			member := raftfsm.Member{ID: raftfsm.PeerID(i + 1), Voter: true, APIURLs: []string{server.URL + "/" + string(c)}}
			status.Peers = append(status.Peers, raftfsm.PeerStatus{Member: member, Reachable: c != 'd', DiskFree: 1 << 30})
		}
		if got, err := StepDownTarget(t.Context(), server.Client(), status); got != want.target || (err != nil) != want.refused {
			t.Errorf("%s: got %v, %v, want %+v", peers, got, err, want)
		}
	}
}
