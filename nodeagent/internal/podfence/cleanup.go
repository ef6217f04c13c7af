package podfence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

// DefaultCleanupTimeout is longer than a CSI call and than the default recovery of an iSCSI session, two minutes each.
const DefaultCleanupTimeout = 3 * time.Minute

// cleanUp removes the pods of a lost lease while the packet filter is closed. Every step can be repeated, and the agent
// keeps asking until it has the final report, so a crash at any point only starts the cleanup again.
func (m *Manager) cleanUp(ctx context.Context, status agentapi.Status) {
	began := time.Now()
	affected := m.suspendAffectedPods(status)
	m.cfg.Logger.Warn("this node was fenced; killing its fenced pods and discarding their unwritten data", "pods", len(affected))
	for uid := range affected {
		m.cfg.Node.Kill(uid)
	}
	// The agent thaws the processes only now, so that they exit without executing another instruction.
	if !m.report(ctx, agentapi.CleanupReport{Lease: status.Cleanup, Killed: true}) {
		return
	}
	if !m.discardOrReboot(ctx, status.Cleanup, m.discardPlan(affected)) {
		return
	}
	m.mu.Lock()
	for uid := range affected {
		r := m.recordOf(uid)
		r.Volumes, r.Addresses, r.Confirmed = nil, nil, ""
		r.Mounting, r.ExemptWhileMounting = false, false
		if r.CleanedUp = !m.exempt(status, uid); r.CleanedUp && r.Exemption == podclass.UnfilterableStorage {
			r.Exemption = ""
		}
	}
	m.mu.Unlock()
	if !m.report(ctx, agentapi.CleanupReport{Lease: status.Cleanup, Killed: true, Done: true}) {
		return
	}
	m.metrics.cleanups.Inc()
	m.metrics.cleanupSeconds.Set(time.Since(began).Seconds())
	m.cfg.Logger.Info("the cleanup after fencing is complete", "took", time.Since(began).Round(time.Millisecond))
	m.cfg.Node.Event(v1.EventTypeNormal, "FencingCleanupDone", "The node has stopped its fenced pods and discarded their unwritten data")
	notify(m.resync)
}

// endCleanup hands the pods back to their workers. Call it when the agent no longer asks for a cleanup.
func (m *Manager) endCleanup() {
	m.mu.Lock()
	changed := m.cleaning != nil
	m.cleaning, m.cleanupStep = nil, ""
	m.mu.Unlock()
	if changed {
		m.cfg.Node.Changed()
	}
}

func (m *Manager) report(ctx context.Context, report agentapi.CleanupReport) bool {
	_, err := m.cfg.Agent.ReportCleanup(ctx, report)
	if err != nil && ctx.Err() == nil {
		m.cfg.Logger.Warn("cannot report the cleanup to the fencing agent; retrying", "err", err)
	}
	return err == nil
}

// suspendAffectedPods selects the fenced pods, and the exempt pods that share a volume with a selected pod. The kernel
// cannot discard the writes of one user of a file system, so those exempt pods must restart as after a power cut.
func (m *Manager) suspendAffectedPods(status agentapi.Status) map[types.UID]record {
	m.mu.Lock()
	defer m.mu.Unlock()
	affected := map[types.UID]record{}
	m.cleaning = map[types.UID]bool{}
	var volumes []discard.Volume
	shared := func(v discard.Volume) bool { return slices.ContainsFunc(volumes, v.Overlaps) }
	for grown := true; grown; {
		grown = false
		for uid, r := range m.records {
			if !m.cleaning[uid] && (!m.exempt(status, uid) || slices.ContainsFunc(r.Volumes, shared)) {
				affected[uid], m.cleaning[uid], grown = *r, true, true
				volumes = append(volumes, r.Volumes...)
			}
		}
	}
	for op := range m.operations {
		if m.cleaning[op.pod] {
			op.cancel()
		}
	}
	return affected
}

func (m *Manager) discardPlan(affected map[types.UID]record) discard.Plan {
	var release []types.UID
	plan := discard.Plan{
		PodNamespaces: m.cfg.PodNamespaces,
		Stop:          func(ctx context.Context) error { return m.stopPods(ctx, affected) },
		Release: func(ctx context.Context) error {
			if len(release) == 0 { // After a reboot nothing is mounted, and CSI drivers may not be running.
				return nil
			}
			return m.cfg.Node.ReleaseStorage(ctx, release)
		},
		Progress: func(step string) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.cleanupStep = step
		},
	}
	for uid, r := range affected {
		plan.AllConnections = plan.AllConnections || r.HostNetwork || r.incomplete()
		// A driver would complete an unfinished mount when the filter opens.
		if r.incomplete() || slices.ContainsFunc(r.Volumes, discard.Volume.NeedsRelease) {
			release = append(release, uid)
		}
		for _, v := range r.Volumes {
			if !slices.ContainsFunc(plan.Volumes, func(o discard.Volume) bool { return reflect.DeepEqual(o, v) }) {
				plan.Volumes = append(plan.Volumes, v)
			}
		}
	}
	return plan
}

// stopPods returns nil when the pods have no process and cannot get one. Their network interfaces must go too, because
// the sockets of a dead process keep retransmitting.
func (m *Manager) stopPods(ctx context.Context, affected map[types.UID]record) error {
	busy := map[types.UID]bool{}
	m.mu.Lock()
	for op := range m.operations {
		busy[op.pod] = true
	}
	m.mu.Unlock()
	errs := make([]error, len(affected))
	var wg sync.WaitGroup
	for i, uid := range slices.Sorted(maps.Keys(affected)) {
		wg.Go(func() {
			var err error
			switch {
			case m.cfg.Node.Kill(uid) > 0:
				err = errors.New("a process has not exited")
			case busy[uid]:
				err = errors.New("a mount or a start is still in progress")
			default:
				err = m.cfg.Node.StopSandboxes(ctx, uid)
			}
			if err != nil {
				errs[i] = fmt.Errorf("pod %s (%s): %w", affected[uid].Name, uid, err)
			}
		})
	}
	wg.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return errs[i]
	}
	return nil
}
