package simulation

import (
	"cmp"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/extender"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// Reason says why a pod gets no node. The values are part of the JSON of `controld whatif`.
type Reason string

// The reasons. docs/availability/whatif.md describes them.
const (
	NoRoom            Reason = "NoRoom"
	NoNode            Reason = "NoNode"
	Affinity          Reason = "Affinity"
	TopologySpread    Reason = "TopologySpread"
	LocalVolume       Reason = "LocalVolume"
	VolumeInUse       Reason = "VolumeInUse"
	VolumeUnavailable Reason = "VolumeUnavailable"
	NoDevice          Reason = "NoDevice"
	NoController      Reason = "NoController"
	OtherScheduler    Reason = "OtherScheduler"
	JobFails          Reason = "JobFails"
	PodSecurity       Reason = "PodSecurity"
	OrderedStart      Reason = "OrderedStart"
	Pinned            Reason = "Pinned"
	ToleratesTaints   Reason = "ToleratesTaints"
)

// reasonsByPlugin lists the filters in the reverse of their default order. The first one that rejected a node therefore
// describes the node that came closest to fitting.
var reasonsByPlugin = []struct {
	plugin string
	reason Reason
}{
	{"InterPodAffinity", Affinity},
	{"PodTopologySpread", TopologySpread},
	{"DynamicResources", NoDevice},
	{"VolumeZone", VolumeUnavailable},
	{"VolumeBinding", VolumeUnavailable},
	{"NodeVolumeLimits", NoRoom},
	{"VolumeRestrictions", VolumeInUse},
	{"NodeResourcesFit", NoRoom},
	{"NodePorts", NoRoom},
	{"NodeAffinity", Affinity},
}

// Placement is the scheduler's decision for one pod.
type Placement struct {
	// Node is empty if the pod gets no node. Reason and Message then say why.
	Node    string
	Reason  Reason
	Message string
	// Alternatives are other nodes that the pod fits on, best first, if Options asked for them.
	Alternatives []string
	// Victims are the pods that were preempted and removed.
	Victims []*v1.Pod
	// NeedsExtender means that a scheduler extender could still reject the node.
	NeedsExtender bool
}

// Options control a placement.
type Options struct {
	// Preempt allows preemption, if the pod and its profile do.
	Preempt bool
	// Alternatives is the maximum length of Placement.Alternatives. They cost a scan of the nodes.
	Alternatives int
	// OnlyNode restricts the choice to one node, without preemption.
	OnlyNode string
}

// PlaceOn adds a pending pod to the named node if it fits there without preemption.
func (s *Simulation) PlaceOn(pod *v1.Pod, node string) Placement {
	return s.place(pod, Options{OnlyNode: node})
}

func (s *Simulation) place(pod *v1.Pod, options Options) Placement {
	if _, node := s.cluster.Lookup(pod.UID); node != nil { // The scheduler is already binding it.
		return Placement{Node: node.Name}
	}
	scheduler := cmp.Or(pod.Spec.SchedulerName, v1.DefaultSchedulerName)
	i := slices.IndexFunc(s.profiles.Profiles, func(p *engine.Profile) bool { return p.Name == scheduler })
	if i < 0 {
		return Placement{Reason: OtherScheduler, Message: fmt.Sprintf("the scheduler %q cannot be simulated", scheduler)}
	}
	pending, profile, before := cluster.NewPod(pod), s.profiles.Profiles[i], s.Checkpoint()
	placement := s.decide(pending, profile, options)
	if placement.Node == "" {
		return placement
	}
	if options.Alternatives > 0 {
		placement.Alternatives = s.alternatives(pending, profile, placement.Node, options.Alternatives)
	}
	for _, victim := range placement.Victims {
		s.RemovePod(victim)
	}
	held, err := s.reserve(pending, profile, placement.Node)
	if err != nil {
		s.Revert(before)
		return Placement{Reason: NoRoom, Message: err.Error()}
	}
	bound := *plugin.Amended(pending, held).Pod
	bound.Spec.NodeName = placement.Node
	s.AddPod(&bound)
	placement.NeedsExtender = slices.ContainsFunc(s.profiles.Extenders, func(x *extender.Extender) bool { return x.Concerns(pod) })
	return placement
}

func (s *Simulation) decide(pod *cluster.Pod, profile *engine.Profile, options Options) Placement {
	if options.OnlyNode != "" {
		s.cluster.LookAtTerms(pod.Terms)
		if s.engine.Fits(pod, profile, options.OnlyNode) == nil {
			return Placement{Reason: NoNode, Message: "the pod does not fit on node " + options.OnlyNode}
		}
		return Placement{Node: options.OnlyNode}
	}
	decision := s.engine.Decide(pod, profile)
	if decision.Node != nil {
		return Placement{Node: decision.Node.Name}
	}
	refusal := *decision.Refusal // The engine shares a refusal between pods, and Preempt writes to it.
	if options.Preempt && profile.Preempts && pod.Priority > s.lowestPriority {
		if victims := s.engine.Preempt(pod, profile, &refusal); victims != nil {
			placement := Placement{Node: victims.Node.Name}
			for _, victim := range victims.Pods {
				placement.Victims = append(placement.Victims, victim.Whole())
			}
			return placement
		}
	}
	return Placement{Reason: reasonFor(decision.Refusal), Message: decision.Refusal.String()}
}

func reasonFor(refusal *engine.Refusal) Reason {
	for _, entry := range reasonsByPlugin {
		if slices.Contains(refusal.Plugins, entry.plugin) {
			return entry.reason
		}
	}
	return NoNode
}

func (s *Simulation) alternatives(pod *cluster.Pod, profile *engine.Profile, chosen string, limit int) (names []string) {
	candidates, _ := s.engine.Candidates(pod, profile)
	slices.SortFunc(candidates, func(a, b engine.Candidate) int {
		return cmp.Or(cmp.Compare(b.Score, a.Score), cmp.Compare(a.Node.Name, b.Node.Name))
	})
	for _, candidate := range candidates {
		if candidate.Node.Name != chosen && len(names) < limit {
			names = append(names, candidate.Node.Name)
		}
	}
	return names
}

// reserve takes the volumes and devices that a pod needs on a node.
func (s *Simulation) reserve(pod *cluster.Pod, profile *engine.Profile, node string) ([]plugin.Reservation, error) {
	if !pod.HasClaims() && len(pod.Requests.Scalars) == 0 {
		return nil, nil
	}
	// Reservation.Release cannot undo this, because it would also release a PVC that an earlier pod shares.
	previous := s.objects.held
	s.objects.held = CopyHeld(previous)
	s.onRevert(func() { s.objects.held = previous })
	var held []plugin.Reservation
	for _, filter := range profile.Filters {
		if reserver, ok := filter.(plugin.Reserver); ok {
			reservation, err := reserver.Reserve(pod, s.cluster.Get(node), s.objects)
			if err != nil {
				return nil, err
			}
			if reservation != nil {
				held = append(held, reservation)
			}
		}
	}
	s.commitDevices(pod.Pod)
	return held, nil
}
