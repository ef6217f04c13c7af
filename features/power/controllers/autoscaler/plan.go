package autoscaler

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// observation holds the inputs of one scan.
type observation struct {
	now time.Time
	// uptime is the monotonic time since this instance started.
	uptime time.Duration
	// since returns the age of a stored timestamp, without clock jumps and the time that the cluster was down.
	since func(time.Time) time.Duration

	settings      settings
	settingsError error
	upgrade       Upgrade
	caGeneration  int

	hosts   []host        // sorted by name
	pending []*corev1.Pod // pods without a node, highest priority first
	budgets []*policyv1.PodDisruptionBudget
	volumes []*corev1.PersistentVolume
	// announcers lists, for each load balancer address and BGP router, the nodes that can serve it.
	announcers []announcerGroup
	// ownerExists reports whether the controller of a pod exists, or is of an unknown kind.
	ownerExists func(*corev1.Pod) bool
	// cluster is a private copy, which the plan modifies.
	cluster *simulation.Simulation
}

// timers is what one scan passes to the next. The times are values of observation.uptime, and the keys are Node UIDs.
type timers struct {
	lastScaleUp, lastFailure *time.Duration
	unneededSince            map[types.UID]time.Duration
	drains                   map[types.UID]drainProgress
}

// outcome is a step that gets an event and may count in a metric.
type outcome int

const (
	noOutcome outcome = iota
	startRequested
	startRefused
	startTimedOut
	drainStarted
	drainCancelled
	scaleDownFailed
	poweredOff
)

// hostPlan is what a scan has decided for one host.
type hostPlan struct {
	host
	recorded, state autoscaling.State // before and after the scan
	outcome         outcome

	released bool // the host is no longer managed
	unneeded bool
	empty    bool // no pod has or had to move
	// power is the request to submit, if any, and triggers are the pods that a power-on is for.
	power    machine.Action
	triggers []*corev1.Pod
	// evict lists the pods to evict, and remove lists the Pod objects to delete without waiting for the node.
	evict, remove []*corev1.Pod
}

// plan is the result of a scan.
type plan struct {
	hosts  []*hostPlan
	timers timers
	nodes  nodeCounts
	// unschedulable counts the pods that may trigger a scale-up, and unplaced lists those for which there is no host.
	unschedulable int
	unplaced      []*corev1.Pod
	// cooldown says why no drain may begin, or is "".
	cooldown string
}

// planner computes one plan.
type planner struct {
	observation
	previous  timers
	result    plan
	remaining disruptionBudgets
}

// makePlan decides what to do. It performs no I/O and changes only o.cluster.
func makePlan(o observation, previous timers) plan {
	p := &planner{observation: o, previous: previous, remaining: newDisruptionBudgets(o.budgets)}
	p.result.timers = timers{
		lastScaleUp: previous.lastScaleUp, lastFailure: previous.lastFailure,
		unneededSince: map[types.UID]time.Duration{}, drains: map[types.UID]drainProgress{},
	}
	for _, observed := range o.hosts {
		state := recordedState(observed.node, o.now)
		h := &hostPlan{host: observed, recorded: state, state: state}
		p.result.hosts = append(p.result.hosts, h)
		o.cluster.SetNode(h.node) // The scheduler's cache may lack the previous scan's writes.
		p.followPower(h)
	}
	p.result.nodes = countNodes(o.cluster.Nodes())
	waiting := p.placePendingPods()

	// Pods must not be evicted in favor of a host that may never come up.
	running := o.cluster.Checkpoint()
	p.scaleUp(waiting)
	o.cluster.Revert(running)

	p.removeExpendablePods()
	for _, h := range p.hostsIn(autoscaling.Draining) {
		p.continueDrain(h)
	}
	p.scaleDown()
	for _, h := range p.result.hosts {
		h.state.Problem = p.problem(h)
	}
	return p.result
}

func (p *planner) hostsIn(phase autoscaling.Phase) (hosts []*hostPlan) {
	for _, h := range p.result.hosts {
		if h.state.Phase == phase && !h.released {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// enter moves a host to another phase.
func (p *planner) enter(h *hostPlan, phase autoscaling.Phase, reason string) {
	h.state.Phase, h.state.Since, h.state.Reason, h.state.Blocked = phase, p.now.UTC(), reason, ""
	if phase == autoscaling.On {
		h.state.Cordoned, h.state.BootID, h.state.SeenNotReady = false, "", false
	}
}

func (p *planner) inBackoff(h *hostPlan) bool {
	return p.since(h.state.Since) < p.settings.backoff(h.state.Failures)
}

// problem returns the warning that `controld status` shows for a host, or "".
func (p *planner) problem(h *hostPlan) string {
	name, remedy := h.node.Name, "on"
	if h.machine.Spec.HasBMC() && h.machine.Status.Power != machine.PowerOff {
		remedy = "cycle --hard"
	}
	switch {
	case p.settingsError != nil && h == p.result.hosts[0]: // One Node is enough to carry the warning.
		return p.settingsError.Error()
	case h.state.Phase == autoscaling.Off && h.state.Failures > 0 && h.operatorHold(h.state) == "":
		return "the autoscaler gave up on host " + name + ", because " + h.state.Reason + ": check its console, and run `controld node power " + remedy + " " + name + "`"
	case h.state.Phase == autoscaling.Off && h.state.Blocked != "" && p.certificateWork(h.node) != "":
		return "the host must run because " + p.certificateWork(h.node) + ", but " + h.state.Blocked + ": run `controld node power on " + name + "`"
	}
	return ""
}
