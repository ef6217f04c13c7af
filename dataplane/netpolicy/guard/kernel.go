package guard

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/rules"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/internal/host/aligned"
)

const (
	driftCheckInterval = 2 * time.Second // how often to check for externally removed rules
	maxRetryDelay      = 10 * time.Second
)

type ruleTable struct {
	planner        rules.Planner
	kernelTable    *netrules.ProtectedTable
	existsInKernel bool
}

// Run maintains the rules until ctx is done, and leaves them in place on exit.
func (g *Guard) Run(ctx context.Context) error {
	defer g.close()
	if g.cfg.Off {
		g.removeRulesAndStateFile(ctx)
		<-ctx.Done()
		return nil
	}
	driftCheck := aligned.Tick(ctx, driftCheckInterval)
	wait := 100 * time.Millisecond
	var retry <-chan time.Time
	for {
		write := true
		select {
		case <-ctx.Done():
			g.saveIfChanged()
			return nil
		case <-g.syncRequested:
		case <-retry:
		case <-driftCheck:
			write = g.checkDrift()
		}
		if !write {
			continue
		}
		retry = nil
		if err := g.syncKernelRules(ctx); err != nil && ctx.Err() == nil {
			retry = time.After(wait)
			wait = min(2*wait, maxRetryDelay)
		} else {
			wait = 100 * time.Millisecond
		}
	}
}

// checkDrift reports whether the rules must be rewritten: they were removed, stale ones were restored, or the CNI
// changed. It also issues warnings and saves the state.
func (g *Guard) checkDrift() bool {
	g.warnIfProblemPersists()
	drifted := g.delegatedToOtherCNI != (g.cfg.Leave() != "")
	for _, t := range g.ruleTables {
		if ok, err := t.kernelTable.Intact(); err == nil && !ok {
			g.cfg.Log.Warn("another program has removed, saved or loaded the network policy rules; writing them again")
			drifted = true
		}
		if !t.existsInKernel { // Loading a saved ruleset may restore a table with rules for earlier pods at these addresses.
			t.existsInKernel, _ = t.kernelTable.Exists() // On error, the next check retries.
			drifted = drifted || t.existsInKernel
		}
	}
	if g.isSaveFailing || time.Since(g.savedAt) >= saveInterval {
		g.saveIfChanged()
	}
	return drifted || g.hasRulesFromPreviousRun
}

// syncKernelRules writes the rules for the current State.
func (g *Guard) syncKernelRules(ctx context.Context) error {
	g.mu.Lock()
	st, generation := g.stateToEnforce(), g.generation
	synced := g.synced && (g.ipBlockRewriter.tunnelAddrsKnown || !g.cfg.WaitForTunnelSources)
	g.mu.Unlock()
	// The previous process's rules may be newer than its saved state, so keep them until the first update arrives.
	if st == nil || g.hasRulesFromPreviousRun && !synced && time.Since(g.startedAt) < initialSyncTimeout {
		return nil
	}
	g.hasRulesFromPreviousRun, g.delegatedToOtherCNI = false, g.cfg.Leave() != ""
	if g.delegatedToOtherCNI {
		st = &netpolicy.State{}
	}
	var errs []error
	for _, t := range g.ruleTables {
		errs = append(errs, t.write(ctx, st))
	}
	// Save before a pod starts. If noded exits right after, the next process must know which pod has these addresses.
	if !g.delegatedToOtherCNI && !maps.EqualFunc(g.savedPods, st.Pods, (*netpolicy.Pod).Equal) {
		g.saveStateFile(st, generation)
	}
	err := errors.Join(errs...)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil && (g.applyErr == nil || g.applyErr.Error() != err.Error()) && ctx.Err() == nil {
		g.cfg.Log.Error("network policies are not enforced", "err", err)
	}
	g.applyErr = err
	if err == nil {
		g.appliedGeneration = generation
	}
	g.wakeWaiters()
	return err
}

func (t *ruleTable) write(ctx context.Context, st *netpolicy.State) error {
	c := t.planner.Plan(st)
	if len(c.Chains) > 0 {
		t.existsInKernel = true
		return t.kernelTable.Apply(ctx, c)
	}
	if !t.existsInKernel {
		return nil
	}
	err := t.kernelTable.Delete()
	t.existsInKernel = err != nil
	return err
}

// removeRulesAndStateFile removes the previous process's rules and its state file, which would be stale when policies are enabled
// again.
func (g *Guard) removeRulesAndStateFile(ctx context.Context) {
	err := os.Remove(g.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	for _, t := range g.ruleTables {
		err = errors.Join(err, t.write(ctx, &netpolicy.State{}))
	}
	if err != nil {
		g.cfg.Log.Error("network policies are disabled, but their rules may still be active: run `systemctl restart noded` to retry the removal", "err", err)
	}
}

func (g *Guard) close() error {
	var errs []error
	for _, t := range g.ruleTables {
		errs = append(errs, t.kernelTable.Close())
	}
	return errors.Join(errs...)
}

// Remove deletes all network policy rules. It is used when noded is removed from a host, after their Owner has released them.
func Remove() error {
	var errs []error
	for _, f := range []netrules.Family{netrules.IPv4, netrules.IPv6} {
		t, err := netrules.OpenProtectedTable(nil, f, rules.Name)
		if err == nil {
			err = errors.Join(t.Delete(), t.Close())
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
