package peer

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

const siteMapping = "192.0.2.0/24=198.51.100.0/24"

func mustParse(t *testing.T, rules string) addressmap.Mapping {
	t.Helper()
	mapping, err := addressmap.Parse(strings.Fields(rules))
	if err != nil {
		t.Fatal(err)
	}
	return mapping
}

func addresses(list string) (parsed []netip.Addr) {
	for _, text := range strings.Fields(list) {
		parsed = append(parsed, netip.MustParseAddr(text))
	}
	return parsed
}

// threePeers returns the healthy peers "1" to "3", at 192.0.2.11 to 192.0.2.13.
func threePeers() (peers []peerView) {
	for _, id := range []string{"1", "2", "3"} {
		address := "192.0.2.1" + id
		peers = append(peers, peerView{id: id, raftAddress: address, peerReport: peerReport{Name: "host" + id, Address: address, HostAddresses: addresses(address), Serving: true}})
	}
	return peers
}

// historyOf returns moves of threePeers that none of them has applied.
func historyOf(t *testing.T, mappings ...string) (h history) {
	for _, rules := range mappings {
		h = h.with(newMove(mustParse(t, rules), h.Moves, threePeers(), vipAfter(h.Moves, "1", "192.0.2.10")))
	}
	return h
}

func TestDueMoves_WaitForTheNewAddress(t *testing.T) {
	const onward, back = "198.51.100.0/24=203.0.113.0/24", "198.51.100.0/24=192.0.2.0/24"
	for _, test := range []struct {
		name        string
		mappings    []string
		own, second string // the addresses of this host, and of peer 2 in the Raft configuration
		want        int
	}{
		{"planned", []string{siteMapping}, "192.0.2.11", "192.0.2.12", 0},
		{"both addresses", []string{siteMapping}, "192.0.2.11 198.51.100.11", "192.0.2.12", 0},
		{"only another peer has arrived", []string{siteMapping}, "192.0.2.11", "198.51.100.12", 0},
		{"arrived", []string{siteMapping}, "198.51.100.11", "192.0.2.12", 1},
		{"second move is planned", []string{siteMapping, onward}, "198.51.100.11", "192.0.2.12", 1},
		{"missed two moves", []string{siteMapping, onward}, "203.0.113.11", "192.0.2.12", 2},
		{"missed a move and its reversal", []string{siteMapping, back}, "192.0.2.11", "192.0.2.12", 2},
		{"corrected mapping", []string{siteMapping, "192.0.2.11=198.51.100.77"}, "198.51.100.77", "192.0.2.12", 2},
		{"another peer will move", []string{"192.0.2.12=192.0.2.22"}, "192.0.2.11", "192.0.2.12", 0},
		{"another peer has moved", []string{"192.0.2.12=192.0.2.22"}, "192.0.2.11", "192.0.2.22", 1},
		{"only the virtual IP", []string{"192.0.2.10=192.0.2.9"}, "192.0.2.11", "192.0.2.12", 1},
	} {
		members := map[string]string{"1": "192.0.2.11", "2": test.second}
		if got := dueMoves(historyOf(t, test.mappings...).Moves, "1", "192.0.2.11", addresses(test.own), members); len(got) != test.want {
			t.Errorf("%s: got %d due moves, want %d", test.name, len(got), test.want)
		}
	}
}

func TestDueMoves_JoiningPeerDoesNotStartAPlan(t *testing.T) {
	if got := dueMoves(historyOf(t, siteMapping).Moves, "4", "192.0.2.14", addresses("192.0.2.14"), nil); got != nil {
		t.Errorf("got %v, want no due move", got)
	}
}

func TestAlternates_EndWhenThePeerHasArrived(t *testing.T) {
	h := historyOf(t, siteMapping, "198.51.100.11=198.51.100.21")
	for address, want := range map[string][]string{"192.0.2.11": {"198.51.100.21", "198.51.100.11"}, "198.51.100.11": {"198.51.100.21"}, "198.51.100.21": nil} {
		if got := h.alternates("1", address); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", address, got, want)
		}
	}
}

func TestHistory_ConcurrentRequestsHaveOneWinner(t *testing.T) {
	a, b := historyOf(t, siteMapping), historyOf(t, "192.0.2.11=192.0.2.21")
	if a.supersedes(b) == b.supersedes(a) || a.supersedes(historyOf(t, siteMapping)) || !a.withoutLast().supersedes(a) {
		t.Errorf("got no total order among %v, %v and a cancellation, want one", a, b)
	}
}

func TestHistory_CancellationCannotDropAnAppliedMove(t *testing.T) {
	h := historyOf(t, siteMapping)
	if got := h.withoutLast().keeping(h.Moves); got.last().ID != h.last().ID || !got.supersedes(h.withoutLast()) || got.keeping(h.Moves).Serial != got.Serial {
		t.Errorf("got %+v, want a newer, stable history with the move", got)
	}
}

func TestDueMoves_CrashAfterTheIdentityChanged(t *testing.T) {
	const address = "198.51.100.11"
	if got := dueMoves(historyOf(t, siteMapping).Moves, "1", address, addresses(address), map[string]string{"1": address}); len(got) != 1 {
		t.Errorf("got %v, want the move to be due once the peer has announced its address", got)
	}
}

func TestHistory_IsBounded(t *testing.T) {
	if got := len(historyOf(t, slices.Repeat([]string{siteMapping}, maxMoves+3)...).Moves); got != maxMoves {
		t.Errorf("got %d moves, want %d", got, maxMoves)
	}
}
