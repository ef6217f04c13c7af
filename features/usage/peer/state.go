package peer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/features/usage/peer/fill"
	"github.com/tripod-cluster/tripod/features/usage/peer/workloads"
)

const (
	// format is the number of the files and of the answers between peers. Data of another format is ignored.
	format = 1
	// unusedRounds is how long the level of a PVC is kept after its last pod has gone. It covers the replacement of a pod.
	unusedRounds = 10
	maxPools     = 64
	// A higher load than this is no measurement.
	maxMilliCPU, maxMemoryBytes = 1 << 30, 1 << 50
)

// state is the result of a round, with everything that the next round needs. It is not modified once it is published.
type state struct {
	Format int `json:"format"`
	// Version rises with each round. It follows the clock, so that a leader that has lost its state still overtakes the others.
	Version int64                `json:"version"`
	Nodes   map[string]nodeState `json:"nodes,omitempty"`
	// Volumes is indexed by NAMESPACE/NAME.
	Volumes   map[string]volumeState `json:"volumes,omitempty"`
	Ceph      fill.Level             `json:"ceph,omitzero"`
	Workloads workloads.State        `json:"workloads,omitempty"`
}

type nodeState struct {
	Load  usage.Load           `json:"load,omitzero"`
	Pools map[string]poolState `json:"pools,omitempty"`
	// Warnings are shown in the peers' status. Those in Pending must first last longer.
	Warnings []health.Warning `json:"warnings,omitempty"`
	Pending  []health.Warning `json:"pending,omitempty"`
	// Reported is when the node last answered.
	Reported time.Time `json:"reported,omitzero"`
}

type poolState struct {
	Bytes    fill.Level `json:"bytes"`
	LowSince time.Time  `json:"lowSince,omitzero"`
}

type volumeState struct {
	Claim  claim      `json:"claim"`
	Node   string     `json:"node"`
	Bytes  fill.Level `json:"bytes"`
	Inodes fill.Level `json:"inodes,omitzero"`
	// LowSince and FullSince are zero unless the volume has that warning. It has at most one.
	LowSince  time.Time `json:"lowSince,omitzero"`
	FullSince time.Time `json:"fullSince,omitzero"`
	// EventAt is when an Event last described the current warning.
	EventAt time.Time `json:"eventAt,omitzero"`
	// Unused counts the rounds since a pod last used the PVC.
	Unused int `json:"unused,omitempty"`
}

// round is what the leader has observed at one time.
type round struct {
	time  time.Time
	nodes []string
	// reports lacks the nodes that were not asked or did not answer.
	reports map[string]usage.Report
	// claims has every PVC, by NAMESPACE/NAME.
	claims map[string]claimUse
	// ceph is nil if the cluster has no Ceph, and is not valid if Ceph did not answer.
	ceph      *usage.Space
	workloads workloads.Cluster
}

// next returns the state after a round. Whatever was not measured keeps its level and its warnings.
func (s *state) next(r round) *state {
	next := &state{
		Format: format, Version: max(s.Version+1, r.time.Unix()), Nodes: map[string]nodeState{},
		Volumes: s.nextVolumes(r), Workloads: s.Workloads.Next(r.workloads, r.time),
	}
	for _, name := range r.nodes {
		if report, answered := r.reports[name]; answered {
			next.Nodes[name] = s.Nodes[name].next(name, report, r.time)
		} else if n, known := s.Nodes[name]; known {
			next.Nodes[name] = n
		}
	}
	if r.ceph != nil {
		if next.Ceph = s.Ceph; r.ceph.IsValid() {
			next.Ceph = s.Ceph.Next(r.time, *r.ceph)
		}
	}
	return next
}

func (n nodeState) next(name string, report usage.Report, now time.Time) nodeState {
	next := nodeState{Load: n.Load, Pools: map[string]poolState{}, Reported: now}
	next.Warnings, next.Pending = n.nextWarnings(name, report, now)
	if l := report.Load; l != nil && l.MilliCPU >= 0 && l.MilliCPU < maxMilliCPU && l.MemoryBytes >= 0 && l.MemoryBytes < maxMemoryBytes {
		next.Load = usage.Load{Time: now, MilliCPU: l.MilliCPU, MemoryBytes: l.MemoryBytes}
	}
	for _, p := range report.Pools[:min(len(report.Pools), maxPools)] {
		switch pool, known := n.Pools[p.Name]; {
		case p.Bytes.IsValid() && disks.CheckPool(p.Name) == nil:
			level := pool.Bytes.NextAllocated(now, p.Bytes)
			next.Pools[p.Name] = poolState{Bytes: level, LowSince: since(level.Low, pool.LowSince, now)}
		case p.Failing && known:
			next.Pools[p.Name] = pool
		}
	}
	return next
}

// since returns when a condition began, or zero if it does not hold.
func since(holds bool, began, now time.Time) time.Time {
	switch {
	case !holds:
		return time.Time{}
	case began.IsZero():
		return now
	}
	return began
}

func (s *state) nextVolumes(r round) map[string]volumeState {
	next := map[string]volumeState{}
	for key, v := range s.Volumes {
		use, exists := r.claims[key]
		if !exists || use.UID != v.Claim.UID {
			continue
		}
		if v.Unused++; len(use.nodes) > 0 {
			v.Claim, v.Unused = use.claim, 0
		}
		if v.Unused <= unusedRounds {
			next[key] = v
		}
	}
	measured := map[types.UID]bool{}
	for _, node := range slices.Sorted(maps.Keys(r.reports)) { // The same node measures a shared volume in every round.
		for _, report := range r.reports[node].Volumes {
			key := report.Namespace + "/" + report.Name
			use := r.claims[key]
			if _, isUser := slices.BinarySearch(use.nodes, node); !isUser || !report.Bytes.IsValid() || measured[use.UID] {
				continue
			}
			measured[use.UID] = true
			v := next[key]
			v.Claim, v.Node = use.claim, node
			next[key] = v.next(report, r.time)
		}
	}
	return next
}

func (v volumeState) next(report usage.VolumeReport, now time.Time) volumeState {
	v.Bytes = v.Bytes.Next(now, report.Bytes)
	// Some file systems without a limit always report that no inode is free, so inodes count only once some were free.
	if report.Inodes.IsValid() && (report.Inodes.Available > 0 || v.Inodes.IsValid()) {
		v.Inodes = v.Inodes.Next(now, report.Inodes)
	} else {
		v.Inodes = fill.Level{}
	}
	full, low := v.Claim.Written && (v.Bytes.Full || v.Inodes.Full), v.Claim.Written && (v.Bytes.Low || v.Inodes.Low)
	if !low || full == v.FullSince.IsZero() {
		v.EventAt = time.Time{}
	}
	v.LowSince, v.FullSince = since(low && !full, v.LowSince, now), since(full, v.FullSince, now)
	return v
}

func (s *state) snapshot() usage.Snapshot {
	snapshot := usage.Snapshot{Nodes: map[string]usage.Load{}}
	if s.Ceph.IsValid() {
		snapshot.Pools = append(snapshot.Pools, usage.Pool{Name: "ceph", Fill: s.Ceph.Fill()})
	}
	for node, n := range s.Nodes {
		if !n.Load.Time.IsZero() {
			snapshot.Nodes[node] = n.Load
		}
		for name, p := range n.Pools {
			snapshot.Pools = append(snapshot.Pools, usage.Pool{Node: node, Name: name, Fill: p.Bytes.Fill()})
		}
	}
	for _, v := range s.Volumes {
		snapshot.Volumes = append(snapshot.Volumes, usage.Volume{Namespace: v.Claim.Namespace, Name: v.Claim.Name, UID: v.Claim.UID, Node: v.Node, Fill: v.Bytes.Fill(), IsFull: !v.FullSince.IsZero()})
	}
	slices.SortFunc(snapshot.Pools, func(a, b usage.Pool) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Name, b.Name)) })
	slices.SortFunc(snapshot.Volumes, func(a, b usage.Volume) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return snapshot
}
