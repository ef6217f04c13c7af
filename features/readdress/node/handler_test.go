package node

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

func TestHandler_SavesPeersBeforeARestart(t *testing.T) {
	const update = `{"peers":["198.51.100.11:6443"],"mappings":[["192.0.2.0/24=198.51.100.0/24"]]}`
	unchanged := []string{"192.0.2.11:6443", "192.0.2.10:6443", "api.example:6443"}
	for _, test := range []struct {
		body    string
		restart bool
		code    int
		want    []string
	}{
		{update, true, http.StatusOK, []string{"198.51.100.11:6443", "api.example:6443"}},
		{update, false, http.StatusOK, []string{"192.0.2.11:6443", "198.51.100.11:6443", "api.example:6443"}},
		{`{"peers":[""]}`, false, http.StatusBadRequest, unchanged},
		{`{"peers":["x"]}`, false, http.StatusBadRequest, unchanged},
	} {
		path := filepath.Join(t.TempDir(), "peers.json")
		set, err := peers.Open(path, unchanged[1:]...)
		if err == nil {
			err = set.Update(unchanged[:1])
		}
		if err != nil {
			t.Fatal(err)
		}
		h := &Handler{Peers: set, Restart: make(chan struct{}, 1), NeedsRestart: func([]string) (bool, error) { return test.restart, nil }}
		response := httptest.NewRecorder()
		h.ServeHTTP(response, httptest.NewRequest(http.MethodPost, addressmap.NodeRoute.Path, strings.NewReader(test.body)))
		saved, err := peers.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if got, restart := saved.Candidates(), len(h.Restart) > 0; response.Code != test.code || restart != test.restart || !slices.Equal(got, test.want) {
			t.Errorf("got status %d, restart=%v and %v, want %+v", response.Code, restart, got, test)
		}
	}
}

func TestFallbackServer_RefusesClientsThatAreNotPeers(t *testing.T) {
	request := httptest.NewRequest(http.MethodPost, "https://node"+addressmap.NodeRoute.Path, nil)
	response := httptest.NewRecorder()
	NewFallbackServer(&Handler{}, nil, x509.NewCertPool).Handler.ServeHTTP(response, request)
	if response.Code != http.StatusUnauthorized {
		t.Errorf("got status %d, want 401", response.Code)
	}
}
