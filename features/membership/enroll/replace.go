package enroll

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Members is what Replace asks of a peer; peer.Admin is one.
type Members interface {
	Status(ctx context.Context) (peer.Status, error)
	Token(ctx context.Context, r membershipapi.TokenRequest) (membershipapi.TokenResponse, error)
	RemovePeer(ctx context.Context, nameOrID string) error
}

// Replace exchanges the peer old for the peer with (names or IDs): it waits until that one has
// joined, votes and has caught up, and removes the other. What is next is read from the cluster
// alone, so one that was interrupted is simply run again.
func Replace(ctx context.Context, a Members, old, with string, out io.Writer) error {
	said := ""
	for {
		st, err := a.Status(ctx)
		if err != nil {
			return err
		}
		step, err := planReplace(st.Peers, old, with)
		if err != nil {
			return err
		}
		if step.remove != "" {
			fmt.Fprintf(out, "%s has caught up and is a voter; removing %s\n", with, old)
			if err := a.RemovePeer(ctx, step.remove); err != nil {
				return err
			}
		}
		// The status is not read again after a removal: this peer may lag behind it, or be the one that was removed.
		if step.done || step.remove != "" {
			fmt.Fprintf(out, "%s has replaced %s\n", with, old)
			return nil
		}
		if step.waits != said {
			said = step.waits
			fmt.Fprintf(out, "waiting until %s\n", said)
			if step.join {
				t, err := a.Token(ctx, membershipapi.TokenRequest{Role: pki.RolePeer})
				if err != nil {
					return err
				}
				if t.Apt != "" {
					fmt.Fprintf(out, "if its host lacks the packages, run there first:\n  %s\n  apt-get install -y controld tripod-kubectl\n", t.Apt)
				}
				fmt.Fprintf(out, "run on its host: controld join --name %s %s@%s\n", with, t.Word, t.Host)
			}
		}
		if !delay.Sleep(ctx, time.Second) {
			return fmt.Errorf("gave up waiting until %s; run this again to go on", said)
		}
	}
}

// replaceStep is what is next in an exchange: it is done, a peer is to be removed, or
// something must come first.
type replaceStep struct {
	done   bool
	remove string // ID
	waits  string
	join   bool // what is waited for is a join
}

// planReplace decides what is next from the state of the cluster alone.
func planReplace(peers []peer.PeerStatus, old, with string) (replaceStep, error) {
	find := func(nameOrID string) *peer.PeerStatus {
		for i, p := range peers {
			if p.Name == nameOrID || strings.EqualFold(p.ID, nameOrID) {
				return &peers[i]
			}
		}
		return nil
	}
	o, w := find(old), find(with)
	switch {
	case old == with || o != nil && w != nil && o.ID == w.ID:
		return replaceStep{}, fmt.Errorf("%s cannot replace itself: for a reinstalled host, run `controld member remove %s`, and then `controld join` on it", old, old)
	case o == nil && w == nil:
		return replaceStep{}, fmt.Errorf("there is neither a peer %s nor a peer %s: `controld member list` shows the peers", old, with)
	case w == nil:
		return replaceStep{waits: with + " joins", join: true}, nil
	case !w.Reachable:
		return replaceStep{waits: with + " answers"}, nil
	case !w.Voter:
		return replaceStep{waits: with + " has caught up and votes"}, nil
	case o == nil:
		return replaceStep{done: true}, nil
	}
	voters, live := 0, 0
	for _, p := range peers {
		if p.Voter && p.ID != o.ID {
			voters++
			if p.Reachable {
				live++
			}
		}
	}
	if live < voters/2+1 {
		return replaceStep{}, fmt.Errorf("without %s only %d of %d voting peers are reachable, which is not a quorum: bring the others back first (`controld status`)", old, live, voters)
	}
	return replaceStep{remove: o.ID}, nil
}

// CheckReplace returns the reason why Replace would be refused now, if any.
func CheckReplace(ctx context.Context, a Members, old, with string) error {
	status, err := a.Status(ctx)
	if err != nil {
		return err
	}
	_, err = planReplace(status.Peers, old, with)
	return err
}
