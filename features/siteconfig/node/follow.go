package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const reportTimeout, checkTimeout = 30 * time.Second, 30 * time.Second

// Daemon is what the feature needs of a running noded.
type Daemon struct {
	Node *feature.Node
	// Check includes the one that Start was given.
	Check Check
	// CanCheck reports whether noded has learned enough about its pods and disks for Check.
	CanCheck func() bool
	// Reload applies those keys of Manager.LoadConfig that need no restart.
	Reload func(context.Context) error
	// FailingServices returns why the node has no rules for some Services, by their names.
	FailingServices func() map[string]error
	// Serving returns why noded does not do its work. It must not depend on the peers.
	Serving func() error
	// Object returns this node's Node with all annotations.
	Object func() *v1.Node
}

// follower changes the state of a Manager as the site's settings and the node's labels change.
type follower struct {
	*Manager
	Daemon
}

// Feature returns the task that follows the site's settings.
func (m *Manager) Feature(d Daemon) feature.Feature {
	return feature.Feature{
		Tasks:    []feature.Task{{Name: "site settings", Run: follower{m, d}.run}},
		Warnings: func() []health.Warning { return m.warnings(d.Node.Name) },
	}
}

// Retry makes the node try again what it has refused or taken back.
func (m *Manager) Retry() {
	m.retry.Store(true)
	m.signal()
}

func (m *Manager) signal() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (f follower) run(ctx context.Context) error {
	if err := f.decideTrial(ctx, f.Node, f.Serving); err != nil {
		return err
	}
	_, err := f.Node.Informers.Core().V1().Nodes().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(added any) {
			if n, ok := added.(*v1.Node); ok && n.Name == f.Node.Name {
				f.signal()
			}
		},
		UpdateFunc: func(old, updated any) {
			before, _ := old.(*v1.Node)
			if n, ok := updated.(*v1.Node); ok && n.Name == f.Node.Name && (before == nil || before.UID != n.UID || !maps.Equal(before.Labels, n.Labels)) {
				f.signal()
			}
		},
	})
	if err != nil {
		return err
	}
	applier := feature.Applier[nodesettings.Resolved]{Name: "site settings", Staggered: true, IsHarmless: f.isHarmless, Field: f.resolve, Wake: f.wake, Apply: f.applyAndReport}
	return applier.Task(f.Node).Run(ctx)
}

// isHarmless reports whether all nodes may take the values at once, because they neither restart nor touch Service rules.
func (f follower) isHarmless(next *nodesettings.Resolved) bool {
	return len(without(f.state.Load().Good.Values.Changed(next.Values), []string{"logLevel"})) == 0
}

// resolve returns nil while the section or the node's labels are unknown.
func (f follower) resolve(s nodefeed.Settings) *nodesettings.Resolved {
	object, err := f.Node.Object()
	if err != nil || s.Nodes == nil {
		return nil
	}
	site, err := nodesettings.Decode(*s.Nodes)
	if err != nil {
		f.log.Warn("cannot decode the site's settings; keeping the previous ones", "err", err)
		return nil
	}
	return new(site.Resolve(object.Labels))
}

func (f follower) applyAndReport(ctx context.Context, wanted *nodesettings.Resolved) error {
	refusals, err := f.apply(ctx, *wanted)
	if errors.Is(err, feature.ErrRestart) || ctx.Err() != nil {
		return err
	}
	differing := wanted.Values.Differing(f.Node.Config())
	for _, r := range refusals {
		differing = without(differing, r.Keys)
	}
	if err != nil {
		keys := f.state.Load().Good.Values.Changed(wanted.Values)
		if len(keys) == 0 { // The values are in effect, but not saved.
			keys = slices.Sorted(maps.Keys(wanted.Values))
		}
		refusals, differing = append(refusals, refusal(keys, err.Error())), without(differing, keys)
	}
	f.setRefusals(refusals)
	return errors.Join(err, f.report(ctx, nodesettings.Report{Digest: wanted.Values.Digest(), Refusals: refusals, OwnKeys: differing}))
}

// apply brings the node as close to wanted as it can. An error other than feature.ErrRestart is worth a retry.
func (f follower) apply(ctx context.Context, wanted nodesettings.Resolved) (refusals []nodesettings.Refusal, err error) {
	s, retry := *f.state.Load(), f.retry.Swap(false)
	s.Failures = slices.DeleteFunc(slices.Clone(s.Failures), func(failed failure) bool { return retry || !failed.holdsFor(wanted.Values) })
	f.state.Store(new(s))
	target := wanted
	for _, failed := range s.Failures {
		target, refusals = target.With(s.Good, failed.Keys), append(refusals, failed.Refusal)
	}
	if len(s.Good.Values.Changed(target.Values)) == 0 {
		s.Good = target
		return refusals, f.commit(s)
	}
	if err := f.awaitCanCheck(ctx); err != nil {
		return refusals, err
	}
	file, err := f.loadFile()
	if err != nil {
		return refusals, err
	}
	s.Written = slices.Concat(s.Written, without(file.Written, s.Written))
	target, refused := accept(file, s.Good, target, f.Check)
	refusals = append(refusals, refused...)
	next, err := target.Values.Apply(file)
	if err != nil {
		return refusals, err
	}

	changed, running := s.Good.Values.Changed(target.Values), f.Node.Config()
	restartKeys := common(changed, config.NeedRestart(running, next))
	// The keys that a reload applies go first, so that a failure names only the keys that may have caused it.
	if reloadKeys := without(common(changed, config.Changed(running, next)), restartKeys); len(reloadKeys) > 0 {
		if err := f.reload(ctx, s, trial{Resolved: s.Good.With(target, reloadKeys), Wanted: wanted.Values}); err != nil {
			return refusals, err
		}
		return f.apply(ctx, wanted) // Those keys are now in Good or in a failure.
	}
	if len(restartKeys) == 0 {
		s.Good = target
		return refusals, f.commit(s)
	}
	s.Good = target.With(s.Good, restartKeys)
	return refusals, f.restart(s, trial{Resolved: target, Wanted: wanted.Values}, restartKeys)
}

// awaitCanCheck keeps a noded that has just started from accepting what the previous process has refused.
func (f follower) awaitCanCheck(ctx context.Context) error {
	for began := time.Now(); !f.CanCheck(); {
		if time.Since(began) >= checkTimeout {
			return errors.New("noded cannot check the value until it has the list of its pods and containerd answers")
		}
		if !delay.Sleep(ctx, trialPollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// propose returns s with a saved trial, which LoadConfig then uses.
func (f follower) propose(s state, t trial) (state, error) {
	s.Trial = &t
	if err := s.write(f.stateDir); err != nil {
		return s, err
	}
	f.state.Store(new(s))
	return s, nil
}

// reload runs a trial without a restart, and records the result.
func (f follower) reload(ctx context.Context, s state, t trial) error {
	s, err := f.propose(s, t)
	if err != nil {
		return err
	}
	before := f.FailingServices()
	if err := f.Reload(ctx); err != nil {
		if ctx.Err() != nil { // The next start decides the trial.
			return ctx.Err()
		}
		return f.commit(s.takenBack(err.Error()))
	}
	// A reload succeeds even if the kernel refuses each single Service.
	after := f.FailingServices()
	broken := without(slices.Sorted(maps.Keys(after)), slices.Collect(maps.Keys(before)))
	if len(broken) == 0 {
		return f.commit(s.confirmed())
	}
	unsaved := f.commit(s.takenBack(fmt.Sprintf("the Service %s had no rules with the new value: %v", broken[0], after[broken[0]])))
	if err := f.Reload(ctx); err != nil && ctx.Err() == nil {
		return f.Node.RequestRestart("a reload has not restored the previous Service rules", "err", err)
	}
	return unsaved
}

// restart returns feature.ErrRestart if the next start will run the trial.
func (f follower) restart(s state, t trial, keys []string) error {
	if err := f.Node.CheckNextStart(); err != nil { // This spares the disk a trial at each retry.
		return fmt.Errorf("noded cannot restart: %w", err)
	}
	if _, err := f.propose(s, t); err != nil {
		return err
	}
	err := f.Node.RequestRestart("the site's settings have changed", "keys", strings.Join(keys, ", "))
	if errors.Is(err, feature.ErrRestart) {
		return err
	}
	return errors.Join(fmt.Errorf("noded cannot restart: %w", err), f.commit(s))
}

// report sends a request only if the Node's annotation is outdated.
func (f follower) report(ctx context.Context, r nodesettings.Report) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	var value *string // A merge patch removes the annotation with null.
	if string(text) != "{}" {
		value = new(string(text))
	}
	if current, exists := f.Object().Annotations[nodesettings.ReportAnnotation]; current == string(text) || !exists && value == nil {
		return nil
	}
	patch, err := json.Marshal(map[string]map[string]map[string]*string{"metadata": {"annotations": {nodesettings.ReportAnnotation: value}}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	return f.Node.Patch(ctx, patch)
}

func common(keys, others []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !slices.Contains(others, key) })
}

func without(keys, others []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(others, key) })
}
