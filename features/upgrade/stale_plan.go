package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// refuseStalePlan returns an error if a command would resume or roll back a plan that no longer describes the hosts.
// That happens after a manual upgrade, and after a restore, which reverts the plan but not the packages. previous and
// next are the plan before and after the command.
func (k *Coordinator) refuseStalePlan(ctx context.Context, previous, next Plan) error {
	if next.Then == "back" {
		next = next.rollbackPlan()
	} else if previous.Runs() {
		return nil
	}
	switch {
	case !next.Runs():
		return nil
	case next.System && !previous.Open() && previous.Cluster != k.Cluster.ID():
		// Hosts do not report the versions of system packages, so a later upgrade cannot be ruled out.
		return errors.New("cannot roll back: the cluster has been restored or recovered since the last recorded system upgrade: downgrade the hosts with apt if needed")
	case next.To == "":
		return nil
	}
	// A rollback must be possible while this peer's API server is down. Each host checks its own version again.
	members, _, err := k.membersAndReports(ctx)
	if err != nil {
		k.Log.Warn("cannot compare the upgrade plan with the hosts' versions", "err", err)
	}
	i := slices.IndexFunc(members, next.hasUnexpectedVersion)
	if i < 0 {
		return nil
	}
	action, advice := "resume", "start a new upgrade"
	if next.Back {
		action, advice = "roll back", "downgrade the hosts with apt if needed"
	}
	if previous.Open() {
		advice = "run `controld upgrade cancel`, and " + advice
	}
	if members[i].Role == Node {
		advice = "--skip that node, or " + advice
	}
	return fmt.Errorf("cannot %s: the last recorded upgrade was to %s, but %s has %s: %s", action, next.To, members[i].Host, members[i].Package, advice)
}

// hasUnexpectedVersion reports whether a member is newer than the plan's target, or would be rolled back from a version
// that the plan did not install.
func (p Plan) hasUnexpectedVersion(m Member) bool {
	if m.Package == "" || m.Package == p.To || p.skipsHost(m.Host) {
		return false
	}
	return apt.Compare(m.Package, p.To) > 0 || p.Back && slices.ContainsFunc(p.Hosts, func(h Host) bool {
		return h.Role == m.Role && h.Name == m.Name && h.Before[h.Role.daemonName()] != m.Package
	})
}
