package pods

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
)

const (
	// minGrace is given to every container, as kubelet does, and LastGrace to one whose pod's grace is used up.
	minGrace     = time.Second
	LastGrace    = 2 * time.Second
	defaultGrace = 30 * time.Second
)

// SpecHash names the part of a container's spec whose change restarts it: its
// name and image (kubelet 1.31 and later hash the same fields).
func SpecHash(c *v1.Container) string {
	h := fnv.New32a()
	fmt.Fprintf(h, "%q %q", c.Name, c.Image)
	return strconv.FormatUint(uint64(h.Sum32()), 16)
}

// Restartable says whether an init container is a sidecar.
func Restartable(c *v1.Container) bool {
	return c.RestartPolicy != nil && *c.RestartPolicy == v1.ContainerRestartPolicyAlways
}

// ShouldRestart says whether a container whose last instance ended is to be
// started again.
func ShouldRestart(pod *v1.Pod, c *v1.Container, last *Container) bool {
	if last.Hash != "" && last.Hash != SpecHash(c) && !toldEnded(pod, last) {
		return true // what was asked for has not run yet
	}
	return last.Past || byPolicy(pod, c, last.ExitCode)
}

func byPolicy(pod *v1.Pod, c *v1.Container, exit int32) bool {
	policy := restartPolicy(pod, c)
	return restartRuleAction(c, exit) != "" || policy != v1.RestartPolicyNever && (policy != v1.RestartPolicyOnFailure || exit != 0)
}

// Final says whether the API takes such an end of a container for its last: once it has heard of it, it refuses each status
// of the pod in which that container waits or runs.
func Final(pod *v1.Pod, c *v1.Container, exit int32) bool {
	return !byPolicy(pod, c, exit) && !HasRounds(pod)
}

// toldEnded says whether the pod's status has an instance as ended.
func toldEnded(pod *v1.Pod, c *Container) bool {
	return slices.ContainsFunc(slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses), func(s v1.ContainerStatus) bool {
		return s.State.Terminated != nil && strings.HasSuffix(s.ContainerID, "/"+c.ID)
	})
}

func restartPolicy(pod *v1.Pod, c *v1.Container) v1.RestartPolicy {
	if c.RestartPolicy != nil {
		return v1.RestartPolicy(*c.RestartPolicy)
	}
	return pod.Spec.RestartPolicy
}

// Lasting says whether the pod's containers start again however they end.
func Lasting(pod *v1.Pod) bool {
	for i := range pod.Spec.Containers {
		if restartPolicy(pod, &pod.Spec.Containers[i]) != v1.RestartPolicyAlways {
			return false
		}
	}
	return true
}

// Terminal says whether the API already holds the pod's outcome.
func Terminal(pod *v1.Pod) bool {
	return pod != nil && (pod.Status.Phase == v1.PodFailed || pod.Status.Phase == v1.PodSucceeded)
}

// Step names the next transition.
func Step(in Input) Decision {
	m := machine{in: in, waiting: map[string]Hold{}}
	var a Action
	switch {
	case in.Stop != nil || in.Gone || in.Pod == nil || Terminal(in.Pod):
		m.done = true
		a = m.stop()
	case in.Pause != nil:
		a = m.pause()
	default:
		m.in.Observed = in.InRounds(in.Pod)
		a = m.run()
	}
	if !m.done {
		m.comingBack()
	}
	return Decision{Action: a, Waiting: m.waiting, Done: m.done}
}

// comingBack has those containers wait that were stopped to start again against their policy, for another image or a
// probe's sake: their end must not be told as one, since it would be Final.
func (m *machine) comingBack() {
	pod := m.in.Pod
	for i, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		last := m.in.Newest(c.Name)
		if _, waits := m.waiting[c.Name]; waits || last == nil || last.State != Exited || !Final(pod, &c, last.ExitCode) {
			continue
		}
		if init := i < len(pod.Spec.InitContainers); init && restartInit(pod, &c, last) || !init && m.again(&c, last) {
			m.waiting[c.Name] = Hold{Reason: "ContainerCreating"}
		}
	}
}

type machine struct {
	in      Input
	waiting map[string]Hold
	until   time.Time
	done    bool
}

// wait makes Wait end at t too.
func (m *machine) wait(t time.Time) {
	if !t.IsZero() && (m.until.IsZero() || t.Before(m.until)) {
		m.until = t
	}
}

func (m *machine) waitAction() Action { return Action{Kind: Wait, Until: m.until} }

// run moves a pod that shall run one step on.
func (m *machine) run() Action {
	in := m.in
	cur := in.ReadySandbox()
	// A sandbox that is not the newest ready one must not keep processes, an
	// address or a port.
	if a, ok := m.clearOld(cur); ok {
		return a
	}
	if cur == nil && !m.wantsSandbox() {
		m.done = true
		return m.stop()
	}
	if !in.Prepared {
		if in.Now.Before(in.PrepareAfter) {
			m.wait(in.PrepareAfter)
			return m.waitAction()
		}
		return Action{Kind: Prepare}
	}
	if cur == nil {
		if in.Now.Before(in.SandboxAfter) {
			m.wait(in.SandboxAfter)
			return m.waitAction()
		}
		// Attempts that failed may have left a sandbox the runtime does not list
		// but whose name is still taken.
		attempt := in.SandboxFailed
		for _, s := range in.Sandboxes {
			attempt = max(attempt, int(s.Attempt)+1)
		}
		return Action{Kind: CreateSandbox, Attempt: attempt}
	}
	return m.containers(cur)
}

// clearOld stops containers in, and takes down, all sandboxes but cur.
func (m *machine) clearOld(cur *Sandbox) (Action, bool) {
	in := m.in
	isCur := func(id string) bool { return cur != nil && cur.ID == id }
	var live []*Container
	for i := range in.Containers {
		c := &in.Containers[i]
		if !isCur(c.SandboxID) && (c.State == Running || c.State == Unknown) {
			live = append(live, c)
		}
	}
	if len(live) > 0 {
		if a, ok := m.stopAll(live, in.Now, m.podGrace(), "Sandbox changed, it will be killed and re-created.", true); ok {
			return a, true
		}
		return m.waitAction(), true
	}
	for i := range in.Sandboxes {
		if s := &in.Sandboxes[i]; !isCur(s.ID) && (s.Ready || !in.StoppedBoxes[s.ID]) {
			return Action{Kind: StopSandbox, SandboxID: s.ID}, true
		}
	}
	return Action{}, false
}

// wantsSandbox says, with no sandbox ready, whether one is to be made.
func (m *machine) wantsSandbox() bool {
	pod := m.in.Pod
	if len(m.in.Containers) == 0 {
		return m.mayRecreateSandbox()
	}
	if !slices.ContainsFunc(m.in.Containers, func(c Container) bool { return !c.Past }) {
		return true
	}
	anyMain, want := false, false
	for i := range pod.Spec.Containers {
		c := &pod.Spec.Containers[i]
		last := m.in.Newest(c.Name)
		if m.containerPermanentlyMissing(c) {
			anyMain = true
			continue
		}
		if last != nil {
			anyMain = true
		}
		if last == nil {
			// A pod that never restarts and has run does not begin again for
			// the containers that did not get their turn.
			want = want || pod.Spec.RestartPolicy != v1.RestartPolicyNever
			continue
		}
		want = want || last.State != Exited || m.again(c, last)
	}
	if !anyMain && pod.Spec.RestartPolicy != v1.RestartPolicyNever {
		return true // died while initializing
	}
	return want
}

// containers moves the containers in the current sandbox.
func (m *machine) containers(cur *Sandbox) Action {
	in, pod := m.in, m.in.Pod
	if a, ok := m.killContainersForRestartAll(); ok {
		return a
	}
	// Sidecars end with the work, and so does what is to be started: it would be stopped at once.
	if m.worked() || len(in.Containers) == 0 && !m.mayRecreateSandbox() {
		m.done = true
		return m.stop()
	}
	if in.Finishing() {
		return m.waitAction()
	}
	initialized := false
	for i := range pod.Spec.Containers {
		if in.In(cur.ID, pod.Spec.Containers[i].Name) != nil {
			initialized = true
		}
	}
	if a, ok := m.resize(); ok {
		return a
	}
	if a, ok := m.unfit(cur, initialized); ok {
		return a
	}
	if a, ok := m.debris(cur); ok {
		return a
	}
	for i := range pod.Spec.EphemeralContainers {
		c := v1.Container(pod.Spec.EphemeralContainers[i].EphemeralContainerCommon)
		if _, ran := m.containerMissingFromRuntime(c.Name); !ran && in.Newest(c.Name) == nil {
			if a, ok := m.start(cur, &c, nil); ok {
				return a
			}
		}
	}
	// Sidecars must live while the pod does, whatever else is waited for.
	ready, failed, next := m.initialize(cur, initialized)
	if next != nil {
		return *next
	}
	if failed {
		m.done = true
		return m.stop()
	}
	if !ready {
		return m.waitAction()
	}
	for i := range pod.Spec.Containers {
		c := &pod.Spec.Containers[i]
		last := in.Newest(c.Name)
		if m.containerPermanentlyMissing(c) || last != nil && last.State != Created && (last.State != Exited || !m.again(c, last)) {
			continue
		}
		if a, ok := m.start(cur, c, last); ok {
			return a
		}
	}
	return m.waitAction()
}

// worked says whether every main container has ended for good.
func (m *machine) worked() bool {
	for i := range m.in.Pod.Spec.Containers {
		c := &m.in.Pod.Spec.Containers[i]
		if m.containerPermanentlyMissing(c) {
			continue
		}
		if last := m.in.Newest(c.Name); last == nil || last.State != Exited || m.again(c, last) {
			return false
		}
	}
	return true
}

// Finishing reports whether the pod's last running main containers are being stopped and will not restart, as after a
// failed liveness probe under restartPolicy Never. Sidecars are then no longer probed for liveness or restarted.
func (in Input) Finishing() bool {
	if len(in.Stopping) == 0 || in.Pod == nil || HasRounds(in.Pod) {
		return false
	}
	m := machine{in: in}
	for i := range in.Pod.Spec.Containers {
		c := &in.Pod.Spec.Containers[i]
		last := in.Newest(c.Name)
		if last == nil {
			return false
		}
		_, stopping := in.Stopping[last.ID]
		// The exit code of one that still runs is not known yet, so any rule may restart it.
		if last.State != Exited && (!stopping || len(c.RestartPolicyRules) > 0) || m.again(c, last) {
			return false
		}
	}
	return true
}

// again says whether a main container that ended is to be started again. One
// that was stopped for it did not succeed, whatever it said when it was told to go.
func (m *machine) again(c *v1.Container, last *Container) bool {
	return ShouldRestart(m.in.Pod, c, last) || m.in.Restarting[last.ID] && restartPolicy(m.in.Pod, c) != v1.RestartPolicyNever
}

// initialize goes through the init containers in order. ready: the main
// containers may start. failed: they never will.
func (m *machine) initialize(cur *Sandbox, initialized bool) (ready, failed bool, next *Action) {
	in, pod := m.in, m.in.Pod
	// A completed init container may have been removed since; a later one
	// with an instance shows that it had completed.
	reached := -1
	for i := range pod.Spec.InitContainers {
		if in.In(cur.ID, pod.Spec.InitContainers[i].Name) != nil {
			reached = i
		}
	}
	for i := range pod.Spec.InitContainers {
		c := &pod.Spec.InitContainers[i]
		here := in.In(cur.ID, c.Name)
		if Restartable(c) {
			// A sidecar holds up those after it only until it has started once: one that crashes then hides no failure of theirs.
			passed := initialized || i < reached
			if here != nil && (here.State == Running || here.State == Unknown) {
				if passed || m.started(here) {
					continue
				}
				return false, false, nil
			}
			if a, ok := m.start(cur, c, in.Newest(c.Name)); ok {
				return false, false, &a
			}
			if passed {
				continue
			}
			return false, false, nil
		}
		if initialized || (here == nil && i < reached) {
			continue
		}
		switch {
		case here == nil, here.State == Created:
			if a, ok := m.start(cur, c, in.Newest(c.Name)); ok {
				return false, false, &a
			}
			return false, false, nil
		case here.State == Running, here.State == Unknown:
			return false, false, nil
		case here.ExitCode == 0:
			continue
		case !restartInit(pod, c, here):
			return false, true, nil
		default:
			if a, ok := m.start(cur, c, here); ok {
				return false, false, &a
			}
			return false, false, nil
		}
	}
	return true, false, nil
}

// restartInit says whether a failed init container is run again. A pod that
// always restarts its containers restarts a failed init container, not one
// that succeeded.
func restartInit(pod *v1.Pod, c *v1.Container, last *Container) bool {
	return last.ExitCode != 0 && ShouldRestart(pod, c, last)
}

func (m *machine) started(c *Container) bool {
	return !m.in.Starting[c.Name] && m.in.Probes[c.ID].Started
}

// unfit stops containers whose probe failed or whose spec changed.
func (m *machine) unfit(cur *Sandbox, initialized bool) (Action, bool) {
	in, pod := m.in, m.in.Pod
	var stops []StopOne
	check := func(c *v1.Container) {
		i := in.In(cur.ID, c.Name)
		if i == nil || (i.State != Running && i.State != Unknown) {
			return
		}
		if _, busy := in.Stopping[i.ID]; busy {
			return
		}
		s := StopOne{ID: i.ID, Name: c.Name, Grace: m.podGrace(), Hook: true, Restart: true}
		p := in.Probes[i.ID]
		switch {
		case i.State == Unknown:
			s.Reason, s.Hook = "Container is in unknown state, try killing it before restart", false
		case i.Hash != "" && i.Hash != SpecHash(c):
			s.Reason = fmt.Sprintf("Container %s definition changed, will be restarted", c.Name)
		case Resized{c, Resources(pod, c), i}.Restart():
			s.Reason = fmt.Sprintf("Container %s was resized, will be restarted", c.Name)
		case p.LivenessFailed:
			s.Reason = fmt.Sprintf("Container %s failed liveness probe, will be restarted", c.Name)
		case p.StartupFailed:
			s.Reason = fmt.Sprintf("Container %s failed startup probe, will be restarted", c.Name)
		default:
			return
		}
		if (p.LivenessFailed || p.StartupFailed) && p.Grace != nil {
			s.Grace = max(time.Duration(*p.Grace)*time.Second, minGrace)
		}
		stops = append(stops, s)
	}
	for i := range pod.Spec.InitContainers {
		c := &pod.Spec.InitContainers[i]
		if Restartable(c) || !initialized {
			check(c)
		}
	}
	for i := range pod.Spec.Containers {
		check(&pod.Spec.Containers[i])
	}
	if len(stops) == 0 {
		return Action{}, false
	}
	return Action{Kind: StopContainers, Stops: stops}, true
}

// debris removes instances that a newer one has replaced, created ones that
// never started, and then empty sandboxes. The instance before the newest is
// kept: it is the container's last state, and the log of kubectl logs -p.
func (m *machine) debris(cur *Sandbox) (Action, bool) {
	in := m.in
	var ids []string
	seen := map[string]int{}
	for _, c := range in.Containers {
		n := seen[c.Name]
		seen[c.Name]++
		if !in.Starting[c.Name] && (c.State == Created || (c.State == Exited && n > 1)) {
			ids = append(ids, c.ID)
		}
	}
	if len(ids) > 0 {
		return Action{Kind: RemoveContainers, IDs: ids}, true
	}
	for _, s := range in.Sandboxes {
		if s.ID == cur.ID || s.Ready {
			continue
		}
		used := false
		for _, c := range in.Containers {
			used = used || c.SandboxID == s.ID
		}
		if !used {
			return Action{Kind: RemoveSandbox, SandboxID: s.ID}, true
		}
	}
	return Action{}, false
}

// start names the step that brings a container nearer to running; false when
// it has to wait, with the reason noted.
func (m *machine) start(cur *Sandbox, c *v1.Container, last *Container) (Action, bool) {
	in := m.in
	if in.Starting[c.Name] {
		return Action{}, false
	}
	var crash *Crash
	// A start that fails before it has made an instance is tried again by its Hold: the end before it counts once.
	if last != nil && last.State == Exited && in.Crashes[c.Name].Of != last.ID {
		ended := last.exitTime(in.Now)
		delay := restartDelay(c.Name, ended, in.Crashes)
		if in.MaxRestartDelay > 0 {
			delay = min(delay, in.MaxRestartDelay)
		}
		if last.Hash != "" && last.Hash != SpecHash(c) || !SameResources(last.Resources, Resources(in.Pod, c)) {
			delay = 0 // another image, or other resources: it did not end with these
		}
		until := ended.Add(delay)
		if in.Now.Before(until) {
			m.wait(until)
			m.waiting[c.Name] = Hold{Reason: "CrashLoopBackOff",
				Message: fmt.Sprintf("back-off %s restarting failed container=%s pod=%s_%s(%s)", delay, c.Name, in.Pod.Name, in.Pod.Namespace, in.Pod.UID)}
			return Action{}, false
		}
		crash = &Crash{Delay: nextDelay(delay), At: ended, Of: last.ID}
	}
	if h, ok := in.Holds[c.Name]; ok {
		m.waiting[c.Name] = h
		if in.Now.Before(h.Until) {
			m.wait(h.Until)
			return Action{}, false
		}
	}
	if len(in.Starting) > 0 || in.Pulling[c.Name] {
		return Action{}, false // one after the other: a postStart hook may be what the next one waits for
	}
	if !in.ImageReady[c.Name] {
		return Action{Kind: PullImage, Container: c.Name, SandboxID: cur.ID}, true
	}
	return Action{Kind: StartContainer, Container: c.Name, SandboxID: cur.ID, Attempt: m.attempt(c.Name, last), Crash: crash}, true
}

// attempt is the restart count of the next instance.
func (m *machine) attempt(name string, last *Container) int {
	if last != nil {
		if last.State == Created {
			return last.Attempt
		}
		return last.Attempt + 1
	}
	st := m.in.Pod.Status
	for _, list := range [][]v1.ContainerStatus{st.InitContainerStatuses, st.ContainerStatuses} {
		for _, s := range list {
			if s.Name == name && s.ContainerID != "" {
				return int(s.RestartCount) + 1
			}
		}
	}
	return 0
}

func (m *machine) podGrace() time.Duration {
	if p := m.in.Pod; p != nil && p.Spec.TerminationGracePeriodSeconds != nil {
		return max(time.Duration(*p.Spec.TerminationGracePeriodSeconds)*time.Second, minGrace)
	}
	return defaultGrace
}
