package restorestate

import (
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestCarryForward_KeepsUsersAndNodesRevoked(t *testing.T) {
	inSnapshot := map[string]string{credentials.RevocationsPrefix + "ann": `{"format": 1, "series": "first"}`}
	restored, replaced := clusterState(t, "a", 100, inSnapshot), clusterState(t, "a", 200, inSnapshot)
	ledger := credentials.Ledger{Records: records.Store{Local: replaced, Proposer: store.NewLocal(replaced)}}
	certificates := []credentials.Identity{{User: "ann", Groups: []string{"tripod:series:first"}}, {User: "system:node:host4"}}
	for _, c := range certificates {
		if err := errors.Join(credentials.Check(records.Store{Local: restored}, c), ledger.Revoke(t.Context(), c.User)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := CarryForward(t.Context(), restored, replaced, restored.Revision(), Keyring{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range certificates {
		if err := credentials.Check(records.Store{Local: restored}, c); !errors.Is(err, credentials.ErrRevoked) {
			t.Errorf("got %v for %v after the restore, want it revoked", err, c)
		}
	}
}
