package supply_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestCheckSingleRelease(t *testing.T) {
	const noble, trixie = "Ubuntu 24.04 LTS", "Debian GNU/Linux 13 (trixie)"
	for _, tc := range []struct {
		otherPeer, node string
		mixed           bool
	}{{"", "Ubuntu 24.04.2 LTS", false}, {noble, trixie, true}, {trixie, noble, true}} {
		peers := st.Peers(t, 2, 1<<20)
		peers[0].Release = func() string { return noble }
		peers[1].Release = func() string { return tc.otherPeer }
		peers[0].NodeReleases = func() ([]string, error) { return []string{tc.node}, nil }
		if err := peers[0].Client.CheckSingleRelease(t.Context()); (err != nil) != tc.mixed {
			t.Errorf("%+v: got %v", tc, err)
		}
	}
}

func TestSuitePackages_EarlierPeerIsNoReplica(t *testing.T) {
	// The earlier peer answers every request as if it had all blobs.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer server.Close()
	earlier := supply.Peer{Name: "earlier", Voter: true, Client: supply.Client{HTTP: server.Client(), URL: server.URL}}
	peers := st.Peers(t, 2, 1<<20)
	p, d := peers[0], digest.FromString("x")
	p.Others = func() ([]supply.Peer, bool) {
		return []supply.Peer{earlier, {Name: "p1", Voter: true, Client: peers[1].Client}}, true
	}
	st.Must(t, p.Shelf.Put(d, strings.NewReader("x")))
	add := func(suite string) error {
		return p.Add(t.Context(), supply.Item{Name: "libx_1_all", Suite: suite, Root: d, Blobs: map[digest.Digest]int64{d: 1}, Control: "Package: libx\nVersion: 1\nArchitecture: all\n"})
	}
	peers[1].Off.Store(true)
	st.Must(t, add(supply.AllSuites))
	st.Must(t, p.CheckPeerRemoval(t.Context(), p.Name))
	if err := add("debian-trixie"); !strings.Contains(fmt.Sprint(err), "does not support suites") {
		t.Errorf("got %v, want no quorum", err)
	}
	peers[1].Off.Store(false)
	st.Must(t, add("debian-trixie"))
	peers[1].Off.Store(true)
	if err := p.CheckPeerRemoval(t.Context(), p.Name); !strings.Contains(fmt.Sprint(err), "only p0 has") {
		t.Errorf("got %v, want the removal of the only copy refused", err)
	}
}
