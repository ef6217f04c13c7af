package peer

import (
	"context"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestCheckNotReplaced_CopyAnswersAtTheNewAddress(t *testing.T) {
	dir := t.TempDir()
	// Each round is a start of the original. The copy runs only during the second one.
	for round, copyAt := range []string{"", "198.51.100.11", ""} {
		state, err := Open(dir, peer.Identity{ID: "1"})
		if err == nil {
			err = state.adopt(historyOf(t, siteMapping))
		}
		if err != nil {
			t.Fatal(err)
		}
		err = state.CheckNotReplaced(t.Context(), func(_ context.Context, address string) bool { return address == copyAt })
		if wantError := round > 0; (err != nil) != wantError {
			t.Errorf("round %d: got %v, want error=%v", round, err, wantError)
		}
	}
}
