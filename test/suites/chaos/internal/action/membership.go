package action

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/observe"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// remainingPeer returns a peer that remains a member while the step's host is removed.
func (r *Runner) remainingPeer(step schedule.Step) int { return step.Host%r.driver.Peers + 1 }

// removeMember removes a peer from the cluster and erases its state. addMember joins it again as a new member.
func (r *Runner) removeMember(ctx context.Context, step schedule.Step) error {
	if err := r.driver.AwaitPeers(ctx); err != nil {
		return err
	}
	if err := r.runMemberRemovalCommand(ctx, r.remainingPeer(step), step.Host, "controld member remove "+r.driver.Host(step.Host)); err != nil {
		return err
	}
	return r.resetDaemon(ctx, step.Host, "controld")
}

func (r *Runner) addMember(ctx context.Context, step schedule.Step) error {
	if err := r.driver.Join(ctx, step.Host, "controld", r.remainingPeer(step)); err != nil {
		return err
	}
	return r.driver.AwaitPeers(ctx)
}

// moveMemberToWorker replaces a peer by the first worker. moveMemberBack replaces the worker by that peer again.
func (r *Runner) moveMemberToWorker(ctx context.Context, step schedule.Step) error {
	if err := r.driver.AwaitPeers(ctx); err != nil {
		return err
	}
	worker := r.driver.Peers + 1
	if err := r.driver.Install(ctx, worker, "controld"); err != nil {
		return err
	}
	return r.replaceMember(ctx, r.remainingPeer(step), step.Host, worker)
}

func (r *Runner) moveMemberBack(ctx context.Context, step schedule.Step) error {
	if err := r.replaceMember(ctx, r.remainingPeer(step), r.driver.Peers+1, step.Host); err != nil {
		return err
	}
	return r.driver.AwaitPeers(ctx)
}

// replaceMember runs `controld member replace` on a peer that stays, joins the new host meanwhile, and resets the old one.
func (r *Runner) replaceMember(ctx context.Context, staying, oldHost, newHost int) error {
	joined := make(chan error, 1)
	// A join asks one peer until it is complete, so that must not be the peer that is being removed.
	go func() { joined <- r.driver.Join(ctx, newHost, "controld", staying) }()
	err := r.runMemberRemovalCommand(ctx, staying, oldHost, "controld member replace "+r.driver.Host(oldHost)+" --with "+r.driver.Host(newHost))
	if err := errors.Join(err, <-joined); err != nil {
		return err
	}
	return r.resetDaemon(ctx, oldHost, "controld")
}

// runMemberRemovalCommand runs a command that removes the member oldHost. No accident hits a peer meanwhile, so nothing excuses a
// command that removes the member and then fails.
func (r *Runner) runMemberRemovalCommand(ctx context.Context, staying, oldHost int, command string) error {
	return driver.RetryCommand(ctx, func(ctx context.Context) error {
		err := r.driver.Shell(ctx, staying, command)
		if err != nil && r.isMemberRemoved(ctx, staying, oldHost) {
			return fmt.Errorf("%w, because the command failed although it removed the member: %w", driver.ErrFinal, err)
		}
		return err
	})
}

// isMemberRemoved reports whether a peer answers with a list of members that lacks the host.
func (r *Runner) isMemberRemoved(ctx context.Context, peer, host int) bool {
	type member struct{ Name string }
	var members []member
	out, err := r.driver.Sh(ctx, peer, "timeout 20 controld member list -o json")
	if err != nil || json.Unmarshal([]byte(out), &members) != nil {
		return false
	}
	return len(members) > 0 && !slices.Contains(members, member{r.driver.Host(host)})
}

// resetDaemon erases the state of a host's controld or noded. That needs no other host, so only a recent accident on this
// one excuses a failure.
func (r *Runner) resetDaemon(ctx context.Context, host int, daemon string) error {
	ctx = driver.WithDisturbanceCheck(ctx, func(began time.Time) (found bool) {
		r.recorder.WithHistory(func(h *history.History) { found = h.Impaired(host, began.Add(-recoveryMargin), time.Now()) })
		return found
	})
	return r.driver.RetryShell(ctx, host, daemon+" reset --yes")
}

// resetNode drains and resets a node, and deletes its Node, so that any token can use its name again. Its volumes stay on the host.
func (r *Runner) resetNode(ctx context.Context, step schedule.Step) error {
	if err := r.drain(ctx, step); err != nil {
		return err
	}
	if err := r.resetDaemon(ctx, step.Host, "noded"); err != nil {
		return err
	}
	node := r.driver.Host(step.Host)
	r.recorder.WithHistory(func(h *history.History) {
		for _, key := range observe.NodeKeys(node) {
			h.Deletions = append(h.Deletions, history.Deletion{At: time.Now(), ObjectKey: key})
		}
	})
	return r.driver.RetryDelete(ctx, "/api/v1/nodes/"+node)
}

func (r *Runner) joinNode(ctx context.Context, step schedule.Step) error {
	return r.driver.Join(ctx, step.Host, "noded", r.driver.AllHosts()[:r.driver.Peers]...)
}
