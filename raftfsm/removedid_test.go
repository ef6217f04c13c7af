package raftfsm

import (
	"errors"
	"testing"
)

// Both the leader and the state machine refuse a removed ID, so each check hides the loss of the other.
func TestRemovedID_IsRefusedByLeaderAndStateMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, nil)
	leader := c.leader()
	learner := c.open()
	removed := memberOf(learner)
	c.stop(learner)
	if err := leader.AddNonvoter(c.ctx(), removed); err != nil {
		t.Fatalf("before the removal: got %v, want no error", err)
	}
	if err := leader.Remove(c.ctx(), removed.ID); err != nil {
		t.Fatal(err)
	}
	if err := leader.prop.recordMember(c.ctx(), removed); !errors.Is(err, ErrRemoved) {
		t.Errorf("the state machine: got %v, want %v", err, ErrRemoved)
	}
	// Without the leader's check, the error would advise removing the healthy member that has this address.
	removed.PeerAddr = leader.cfg.AdvertisePeer
	if err := leader.AddNonvoter(c.ctx(), removed); !errors.Is(err, ErrRemoved) {
		t.Errorf("the leader: got %v, want %v", err, ErrRemoved)
	}
}
