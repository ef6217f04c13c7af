package apivip

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestVIPCandidates_OnlyPeersThatCanServeTheAddress(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/linked"+linkRoute.Path, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(true) })
	mux.HandleFunc("/starting"+linkRoute.Path, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(true) })
	mux.HandleFunc("/without-vip"+linkRoute.Path, Address{}.Routes()[0].ServeHTTP)
	for _, ready := range []string{"/linked", "/without-vip", "/not-found"} {
		mux.HandleFunc(ready+"/readyz", func(http.ResponseWriter, *http.Request) {})
	}
	server := httptest.NewServer(mux)
	defer server.Close()
	var peers []raftfsm.PeerStatus
	add := func(name, path string) *raftfsm.PeerStatus {
		member := raftfsm.Member{ID: raftfsm.PeerID(len(peers) + 1), Name: name, Voter: true, APIURLs: []string{server.URL + path}}
		peers = append(peers, raftfsm.PeerStatus{Member: member, Reachable: true, DiskFree: 1 << 30})
		return &peers[len(peers)-1]
	}
	self := add("self", "/linked").Member.ID
	add("no link", "/without-vip")
	add("not ready", "/starting")
	add("error response", "/not-found")
	add("nearly full disk", "/linked").DiskFree = 100 << 20
	add("unreachable", "/linked").Reachable = false
	add("non-voter", "/linked").Member.Voter = false
	add("fit", "/linked")
	if got, want := vipCandidates(t.Context(), server.Client(), self, peers), []string{"fit"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
