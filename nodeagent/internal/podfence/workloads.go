package podfence

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync/atomic"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

// record is what the Manager remembers of a pod during one boot. Its slices are replaced, never changed.
type record struct {
	Name string `json:"name,omitempty"`
	// Exemption is why the pod should be exempt, or empty.
	Exemption   podclass.Reason  `json:"exemption,omitempty"`
	Cgroup      string           `json:"cgroup,omitempty"`
	Addresses   []netip.Addr     `json:"addresses,omitempty"`
	HostNetwork bool             `json:"hostNetwork,omitempty"`
	Volumes     []discard.Volume `json:"volumes,omitempty"`
	// Mounting means that a mount has begun and not succeeded, so that the pod's storage servers are not known.
	Mounting bool `json:"mounting,omitempty"`
	// ExemptWhileMounting asks for an exemption until Mounting ends. See Manager.ExemptWhileMounting.
	ExemptWhileMounting bool `json:"exemptWhileMounting,omitempty"`
	// Confirmed is the epoch in which the control plane has confirmed that the pod is still assigned to this node.
	Confirmed string `json:"confirmed,omitempty"`
	// CleanedUp means that a cleanup has removed the pod, so that it may run elsewhere unless Confirmed is set again.
	CleanedUp bool `json:"cleanedUp,omitempty"`

	desired, unknownVolumes bool
	// inspected means that all volumes were identified after they were mounted. A later read error then exempts nothing,
	// because the pods of a node whose system disk has failed must remain replaceable.
	inspected bool
	// touched is the number of snapshots that had begun when a worker last used the record. Those may lack the pod.
	touched uint64
}

// incomplete reports whether the pod may use storage that is not in Volumes.
func (r *record) incomplete() bool { return r.Mounting || r.unknownVolumes }

// withLostDisks keeps the earlier description of each volume whose disks have disappeared, as they do after a failure of
// the storage network. Such a volume would otherwise count as unknown storage and exempt its pod.
func (r *record) withLostDisks(current []discard.Volume) []discard.Volume {
	volumes := slices.Clone(current)
	for i, v := range current {
		for _, old := range r.Volumes {
			if v.Unfilterable && len(v.Disks) == 0 && len(old.Disks) > 0 && old.Overlaps(v) {
				volumes[i] = old
				break
			}
		}
	}
	return volumes
}

// exemptBeforeReboot stands in for the reason until the pod's spec is known.
const exemptBeforeReboot podclass.Reason = "ExemptBeforeReboot"

// publisher serializes the updates of the agent and of the files. Callers that wait together share one update.
type publisher struct {
	turn  chan struct{}
	begun atomic.Uint64

	// The result of the last update, guarded by turn.
	status   agentapi.Status
	complete bool
	err      error
}

func (p *publisher) lock(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case p.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (p *publisher) unlock() { <-p.turn }

// publish gives the agent a list of pods that was made after the call began. Without an error, the packet filter covers
// them all. The status is valid whenever the agent has answered.
func (m *Manager) publish(ctx context.Context) (status agentapi.Status, complete bool, err error) {
	p := &m.publisher
	begun := p.begun.Load()
	if !p.lock(ctx) {
		return status, false, ctx.Err()
	}
	defer p.unlock()
	if p.begun.Load() == begun && m.Active() {
		p.status, p.complete, p.err = m.update(context.WithoutCancel(ctx), p.begun.Add(1))
		m.mu.Lock()
		m.publishErr = p.err
		m.mu.Unlock()
	}
	return p.status, p.complete, p.err
}

func (m *Manager) update(ctx context.Context, number uint64) (status agentapi.Status, complete bool, err error) {
	snapshotCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	snapshot, err := m.cfg.Node.Snapshot(snapshotCtx)
	if err != nil {
		return status, false, err
	}
	complete = snapshot.Listed && snapshot.RuntimeError == nil
	for _, name := range m.merge(snapshot, number) {
		m.cfg.Node.Event(v1.EventTypeWarning, "FencingExemptStorage",
			fmt.Sprintf("Fencing will not replace pod %s if this node fails, because the packet filter is not known to cut off its storage", name))
	}
	// After a failure, the agent keeps the exemptions that are on disk, and cannot arm the lease if nothing is.
	if err := m.saveState(func(s *savedState) {
		s.enforcing = s.enforcing || m.status.Lease != "" || m.status.Cleanup != ""
		s.Exempt = slices.DeleteFunc(slices.Sorted(maps.Keys(m.records)), func(uid types.UID) bool {
			return m.records[uid].Exemption == "" || !m.exempt(m.status, uid)
		})
	}); err != nil {
		m.cfg.Logger.Warn("cannot save which pods are exempt from fencing; retrying", "err", err)
	}
	saveErr := m.saveRecords()
	ctx, cancel = context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if status, err = m.cfg.Agent.SetWorkloads(ctx, m.workloads(complete)); err != nil {
		return status, false, fmt.Errorf("cannot update the packet filter: %w", err)
	}
	return status, complete, cmp.Or(saveErr, snapshot.RuntimeError)
}

// recordOf returns a pod's record, which it creates if necessary. The caller holds m.mu.
func (m *Manager) recordOf(uid types.UID) *record {
	r := m.records[uid]
	if r == nil {
		r = &record{}
		if slices.Contains(m.saved.Exempt, uid) {
			r.Exemption = exemptBeforeReboot
		}
		m.records[uid] = r
	}
	r.touched = m.publisher.begun.Load()
	return r
}

// merge updates the records from a snapshot. It returns the names of the pods that their storage has just made exempt.
func (m *Manager) merge(snapshot Snapshot, number uint64) (exempted []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.adoptEarlyMounts()
	for uid := range snapshot.Pods {
		m.recordOf(uid)
	}
	for uid, r := range m.records {
		// What disappears behind a closed filter may have left unsent data, so that a cleanup must still know of it.
		keep := (m.status.Blocked || m.agentErr != nil) && m.saved.enforcing && !m.exempt(m.status, uid) || m.cleaning[uid]
		pod, present := snapshot.Pods[uid]
		pod.Volumes = r.withLostDisks(pod.Volumes)
		volumes := slices.Clone(pod.Volumes)
		for _, old := range r.Volumes {
			unchanged := slices.ContainsFunc(pod.Volumes, func(v discard.Volume) bool { return reflect.DeepEqual(v, old) })
			if !unchanged && (keep || pod.UnknownVolumes || !slices.ContainsFunc(pod.Volumes, old.Overlaps) && snapshot.Lingers(old)) {
				volumes = append(volumes, old)
			}
		}
		r.Name, r.Cgroup, r.HostNetwork = cmp.Or(pod.Name, r.Name), cmp.Or(pod.Cgroup, r.Cgroup), r.HostNetwork || pod.HostNetwork
		r.Volumes, r.desired, r.unknownVolumes = volumes, pod.Desired, pod.UnknownVolumes
		if snapshot.RuntimeError == nil && (!keep || len(pod.Addresses) > 0) {
			r.Addresses = pod.Addresses
		}
		wasFenced := r.Exemption == ""
		if pod.Class != nil && (!pod.Class.Incomplete || r.Exemption == podclass.OptedOut) {
			r.Exemption = pod.Class.Reason
		}
		r.inspected = r.inspected || present && !r.incomplete()
		unfilterable := pod.UnknownVolumes && !r.inspected || pod.SharedHostPath || slices.ContainsFunc(volumes, func(v discard.Volume) bool { return v.Unfilterable })
		// The leader cannot see this reason, and may have replaced the pod. An exemption would let it start here too.
		mayRunElsewhere := m.status.Cleanup != "" && !m.exempt(m.status, uid) || r.CleanedUp && r.Confirmed == ""
		if unfilterable && !mayRunElsewhere && r.Exemption != podclass.StaticPod {
			if wasFenced && r.Exemption == "" && pod.Desired {
				exempted = append(exempted, r.Name)
			}
			r.Exemption = podclass.UnfilterableStorage
		}
		if !present && !keep && len(volumes) == 0 && r.touched < number {
			delete(m.records, uid)
		}
	}
	return exempted
}

// exempt reports whether a pod may run without a lease. The caller holds m.mu.
func (m *Manager) exempt(status agentapi.Status, uid types.UID) bool {
	r := m.records[uid]
	return r != nil && r.Exemption == podclass.StaticPod || slices.Contains(status.Exempt, string(uid)) ||
		status.Lease == "" && slices.Contains(m.saved.Exempt, uid)
}

func (m *Manager) workloads(complete bool) agentapi.Workloads {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sentEnabled = m.annotated
	w := agentapi.Workloads{Enabled: m.annotated, Incomplete: !complete || !m.saved.enforcing}
	for _, uid := range slices.Sorted(maps.Keys(m.records)) {
		r := m.records[uid]
		pod := agentapi.Pod{
			UID: string(uid), Name: r.Name, Cgroup: r.Cgroup, Addresses: r.Addresses, HostNetwork: r.HostNetwork, UnknownStorage: r.incomplete(),
			WantsExemption: r.Exemption != "" || r.ExemptWhileMounting || slices.Contains(m.saved.Exempt, uid),
			// The agent does not know the exemptions from before a reboot.
			Static: r.Exemption == podclass.StaticPod || m.exempt(m.status, uid) && !slices.Contains(m.status.Exempt, string(uid)),
		}
		for _, v := range r.Volumes {
			pod.Storage, pod.UnknownStorage = append(pod.Storage, v.Servers...), pod.UnknownStorage || v.UnknownServers || v.Unfilterable
		}
		w.Pods = append(w.Pods, pod)
	}
	return w
}
