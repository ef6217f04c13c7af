package cluster

import (
	"maps"
	"reflect"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// replicaKey identifies everything that a replicaGroup is computed from.
type replicaKey struct {
	template *corev1.Pod
	// The namespace and the address of the labels are set only for pods with pod affinity, whose terms can refer to both.
	namespace string
	labels    uintptr
}

// replicaGroup is what the rows with one replicaKey have in common.
type replicaGroup struct {
	key                replicaKey
	labels             map[string]string // It keeps key.labels from being reused.
	priority           int32
	requests, forScore Resources
	ports              []HostPort
	terms              *Terms
	counted            int // the number of its pods in the cluster
}

// packedPod is the form in which a node stores a row without host ports and volumes. No filter reads such pods one by one.
type packedPod struct {
	row   *podtable.Row
	group *replicaGroup
	kind  *Kind
}

func (p packedPod) unpack() *Pod {
	g := p.group
	return &Pod{Priority: g.priority, Requests: g.requests, ForScore: g.forScore, Ports: g.ports, Terms: g.terms, packedPod: p}
}

func (p *Pod) isPackable() bool { return p.row != nil && len(p.Ports)+len(p.row.Volumes) == 0 }

// PodOfRow is like NewPod for a bound pod in controld's pod table, but does not decode it. The result is for SetPod. It has
// only Priority, Requests, ForScore, Ports, Terms and Claims, and the methods Meta, StartTime, Disks and Whole.
func (c *Cluster) PodOfRow(row *podtable.Row) *Pod {
	p := packedPod{row: row, group: c.groupOf(row)}.unpack()
	if len(row.Volumes) > 0 {
		p.Claims = claimsOf(row.Partial())
	}
	return p
}

func (c *Cluster) groupOf(row *podtable.Row) *replicaGroup {
	key := replicaKey{template: row.Template}
	if a := row.Template.Spec.Affinity; a != nil && (a.PodAffinity != nil || a.PodAntiAffinity != nil) {
		key.namespace, key.labels = row.Namespace, reflect.ValueOf(row.Labels).Pointer()
	}
	if group := c.groups[key]; group != nil {
		return group
	}
	p := NewPod(row.Partial())
	return &replicaGroup{key: key, labels: row.Labels, priority: p.Priority, requests: p.Requests, forScore: p.ForScore, ports: p.Ports, terms: p.Terms}
}

// countReplica keeps a group for as long as it has pods in the cluster. group may be nil.
func (c *Cluster) countReplica(group *replicaGroup, by int) {
	if group == nil {
		return
	}
	if group.counted += by; group.counted == by {
		c.groups[group.key] = group
	} else if group.counted == 0 && c.groups[group.key] == group {
		delete(c.groups, group.key)
	}
}

// ReplaceEquivalent replaces a counted pod by a version that is the same to all other pods. If the node, spec, labels,
// requests or deletion differ, it changes nothing and returns false.
func (c *Cluster) ReplaceEquivalent(p *Pod) bool {
	meta := p.Meta()
	name, ok := c.where[meta.GetUID()]
	if !ok || name != p.nodeName() || c.assumed[meta.GetUID()] {
		return false
	}
	n := c.nodes[name]
	old := n.pod(meta.GetUID())
	if was := old.Meta(); was.GetGeneration() != meta.GetGeneration() || !maps.Equal(was.GetLabels(), meta.GetLabels()) ||
		(was.GetDeletionTimestamp() == nil) != (meta.GetDeletionTimestamp() == nil) || !old.Requests.equal(&p.Requests) {
		return false
	}
	p.kind = old.kind
	n.place(old, -1)
	n.place(p, 1)
	c.countReplica(p.group, 1)
	c.countReplica(old.group, -1)
	c.where[meta.GetUID()] = p.nodeName() // The old strings may keep the old version in memory.
	c.journal.add(n.slot)                 // Cached victims refer to the old version.
	return true
}

// Meta returns the pod's metadata. That of a row lacks some annotations.
func (p *Pod) Meta() metav1.Object {
	if p.row != nil {
		return p.row
	}
	return p.Pod
}

// Whole returns the pod's API object, which it may have to decode.
func (p *Pod) Whole() *corev1.Pod {
	if p.row != nil {
		return p.row.Pod()
	}
	return p.Pod
}

// StartTime returns status.startTime, or the zero time.
func (p *Pod) StartTime() time.Time {
	switch {
	case p.row != nil:
		return p.row.StartTime.Time
	case p.Status.StartTime != nil:
		return p.Status.StartTime.Time
	}
	return time.Time{}
}

// Disks is like the function Disks.
func (p *Pod) Disks() []*corev1.Volume {
	if p.row != nil {
		return disksAmong(p.row.Volumes)
	}
	return Disks(p.Pod)
}

func (p *Pod) nodeName() string {
	if p.row != nil {
		return p.row.NodeName
	}
	return p.Spec.NodeName
}
