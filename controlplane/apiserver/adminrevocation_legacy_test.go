package apiserver

import (
	"errors"
	"testing"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestAdminRevocation_ReservesTheGroupOnlyAfterHardening(t *testing.T) {
	local := store.New(store.Options{})
	a := adminRevocation{records.Store{Local: local, Proposer: store.NewLocal(local)}}
	alice := &user.DefaultInfo{Name: "alice", Groups: []string{admincredential.Group}}
	if err := a.check(alice); err != nil {
		t.Errorf("before hardening: got %v, want the user accepted", err)
	}
	if err := a.records.Write(t.Context(), map[string]any{security.Key: security.NewRecord(security.Settings{Profile: security.Standard})}); err != nil {
		t.Fatal(err)
	}
	if err := a.check(alice); !errors.Is(err, errAdminRevoked) {
		t.Errorf("after hardening: got %v, want %v", err, errAdminRevoked)
	}
}
