package supply

import (
	"strings"
	"testing"
)

func TestCompareRevocations_EarlierVersionMattersOnlyAfterARevocation(t *testing.T) {
	peers := []BlobStoreStatus{{Name: "new", RecordsSigners: true}, {Name: "old"}}
	if got := compareRevocations(peers); len(got) != 0 {
		t.Errorf("got %q, want no warning", got)
	}
	peers[0].SigningKeys.Revoked = []string{"AB"}
	if got := compareRevocations(peers); len(got) != 1 || !strings.HasPrefix(got[0], "peer old runs a version") {
		t.Errorf("got %q, want a warning about the peer old", got)
	}
}
