package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

type singleVoter struct{ Raft }

func (singleVoter) Members() []raftfsm.Member {
	return []raftfsm.Member{{ID: 1, Name: "a", Voter: true}, {ID: 2, Name: "joining"}}
}

func (singleVoter) Expected() []raftfsm.Member { return nil }

func TestRemove_RefusesTheOnlyVoter(t *testing.T) {
	if err := (&Manager{Raft: singleVoter{}}).Remove(t.Context(), "a"); !strings.Contains(fmt.Sprint(err), "only voting peer") {
		t.Errorf("got %v, want a refusal that names the cause", err)
	}
}

// degradedPair panics on every change, because it lacks those methods.
type degradedPair struct{ singleVoter }

func (degradedPair) Members() []raftfsm.Member {
	return []raftfsm.Member{{ID: 1, Name: "a", Voter: true}, {ID: 2, Name: "b", Voter: true}}
}

func (degradedPair) CheckRemove(context.Context, raftfsm.PeerID) error { return raftfsm.ErrQuorum }

func TestDryRun_ChecksTheQuorumAndKeepsTheMembership(t *testing.T) {
	m := Manager{
		Raft:           degradedPair{},
		CheckRemoval:   func(context.Context, string) error { return nil },
		StepDownTarget: func(context.Context) (raftfsm.PeerID, error) { return 2, nil },
	}
	ctx := hostapi.ServingDryRun(t.Context())
	if err := m.Remove(ctx, "a"); !errors.Is(err, raftfsm.ErrQuorum) {
		t.Errorf("remove: got %v, want ErrQuorum", err)
	}
	if err := m.StepDown(ctx); err != nil {
		t.Errorf("step down: got %v, want success", err)
	}
}
