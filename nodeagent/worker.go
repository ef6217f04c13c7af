package nodeagent

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/probes"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

const (
	refreshEvery = 45 * time.Second // volumes that show API objects
	maxSteps     = 100              // between two waits; more would be a machine that turns in circles
)

// worker carries out the transitions of one pod. One goroutine runs it; what
// takes long runs aside and wakes it.
type worker struct {
	deps  *workerDeps
	ref   cri.Ref
	log   *slog.Logger
	wake  chan struct{}
	fresh chan struct{} // a refresh of volumes is over
	obs   *cri.Observer
	wg    sync.WaitGroup     // operations aside
	life  context.Context    // of the pod: ends when the pod is to end
	over  context.CancelFunc // ends life

	mu    sync.Mutex
	pod   *v1.Pod // as the API last told; nil when it never did
	gone  bool    // from the API
	stop  *pods.Stop
	runs  bool       // a container had a process at the last look
	known pods.Input // the maps and clocks of Step's input; the rest is filled in each time

	pins      pinningState
	displaced atomic.Bool // see podWorkers.markDisplaced
	done      atomic.Bool // no container will be started any more
	// stopped is set while the pod has no process and will get none, as the worker has seen in the runtime.
	stopped atomic.Bool

	unsavedStop          atomic.Pointer[pods.Stop] // see terminateAndRecord
	userNamespaceCounted atomic.Bool               // see countUserNamespaceFailure
	dueTagChecks         sync.Map                  // has a containerImage for each run of checkTagLater

	// For run's goroutine alone.
	waitsFor      []*worker   // see waitsForDisplacedPods
	outcome       *podOutcome // nil until the pod has finished on this node
	outcomeErr    error       // from the last attempt to save outcome
	times         pods.Timeline
	exits         exitLog
	limits        cgroups.Limits // of the pod's cgroup, once it is prepared
	checkpointed  **v1.Pod       // the last checkpointed pod, or a nil pod after deletion; nil before the first update
	checkpointErr error          // from the last attempt to save checkpointed
	resizes       bool           // the pod was told to be getting other resources
	lastIPs       []v1.PodIP     // the last addresses that the pod had

	images    map[string]*runtimeapi.Image // checked for the next start, by container name
	born      time.Time                    // when the pod was first seen; zero once a container of it started
	active    time.Time                    // when the pod began to be active, on this process's clock; zero before
	refreshed time.Time
	refresh   bool // under way
	failures  map[pods.Kind]int

	backoffTold map[string]time.Time       // by container name
	warnings    map[string]recordedWarning // told last, by reason

	transition      pods.Kind       // the one under way, or Wait; for run's goroutine alone
	failedKillSteps map[string]bool // see reportSyncError; guarded by mu
}

func newWorker(deps *workerDeps, ref cri.Ref) *worker {
	life, over := context.WithCancel(context.Background())
	w := &worker{
		deps: deps, ref: ref, life: life, over: over, wake: make(chan struct{}, 1), fresh: make(chan struct{}, 1), obs: cri.NewObserver(deps.runtime, ref.UID, deps.network.nodeIPs[0].Is6()),
		log: deps.log.With("pod", ref.Namespace+"/"+ref.Name, "uid", ref.UID),
		known: pods.Input{
			StoppedBoxes: map[string]bool{}, ImageReady: map[string]bool{}, Pulling: map[string]bool{}, Starting: map[string]bool{},
			Stopping: map[string]time.Time{}, Hooked: map[string]bool{}, Restarting: map[string]bool{}, Refusals: map[string]pods.Hold{}, Holds: map[string]pods.Hold{}, Crashes: map[string]pods.Crash{},
		},
		images: map[string]*runtimeapi.Image{}, failures: map[pods.Kind]int{}, born: time.Now(), backoffTold: map[string]time.Time{}, warnings: map[string]recordedWarning{},
		failedKillSteps: map[string]bool{}, exits: exitLog{since: time.Now()},
	}
	if deps.shuttingDown() {
		w.known.Pause = &pods.Stop{Since: time.Now(), Grace: minStopGrace}
	}
	return w
}

func (w *worker) poke() {
	w.deps.onWake()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// updatePod takes what the API told of the pod.
func (w *worker) updatePod(pod *v1.Pod) {
	w.mu.Lock()
	if w.pod == pod { // each status that was sent comes back twice: as the answer, and by the watch
		w.mu.Unlock()
		return
	}
	changed := w.pod != nil && (!maps.Equal(w.pod.Labels, pod.Labels) || !maps.Equal(w.pod.Annotations, pod.Annotations))
	if start := pod.Status.StartTime; start != nil && w.active.IsZero() {
		w.active = w.activeSince(start.Time)
	}
	w.pod = pod // gone stays: one that is back begins anew, see podWorkers.podsRecreatedDuringRemoval
	if changed {
		w.refreshed = time.Time{} // the downward API shows them
	}
	if pod.DeletionTimestamp != nil {
		w.endLocked(grace(pod))
	}
	w.mu.Unlock()
	w.poke()
}

// removed takes the API's word that the pod is gone. last is what it was.
func (w *worker) removed(last *v1.Pod) {
	w.mu.Lock()
	if last != nil {
		w.pod = last
	}
	w.gone = true
	w.endLocked(grace(w.pod))
	w.mu.Unlock()
	w.poke()
}

// grace is what a pod's end is given.
func grace(pod *v1.Pod) time.Duration {
	switch {
	case pod == nil:
		return 30 * time.Second
	case pod.DeletionGracePeriodSeconds != nil:
		return time.Duration(*pod.DeletionGracePeriodSeconds) * time.Second
	case pod.Spec.TerminationGracePeriodSeconds != nil:
		return time.Duration(*pod.Spec.TerminationGracePeriodSeconds) * time.Second
	}
	return 30 * time.Second
}

// activeSince is since when the pod is active, on this process's clock. start is what its status says; the pod as it was
// told before is in w.pod.
func (w *worker) activeSince(start time.Time) time.Time {
	now := time.Now()
	if w.pod != nil {
		return now // that was written just now
	}
	// Of the host's clock and the cluster's, the one that leaves the pod more time: one may be wrong.
	age := min(now.Sub(start), w.deps.now().Sub(start))
	return now.Add(-max(age, 0))
}

// endLocked asks for the pod's end; a second request can only bring it nearer.
func (w *worker) endLocked(grace time.Duration) {
	now := time.Now()
	w.over() // now, and not when the worker comes by: a volume's server that does not answer may hold it
	if w.stop == nil {
		w.stop = &pods.Stop{Since: now, Grace: grace}
		return
	}
	if now.Add(grace).Before(w.stop.Since.Add(w.stop.Grace)) {
		s := *w.stop
		s.Since, s.Grace = now, grace
		w.stop = &s
	}
}

func (w *worker) isGone() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.gone
}

// fail ends the pod as failed.
func (w *worker) fail(reason, message string, grace time.Duration) {
	w.end(pods.Stop{Grace: grace, Reason: reason, Message: message})
}

// end ends the pod from now on. One that ends already does so for its own reason, and no later than this says.
func (w *worker) end(s pods.Stop) {
	w.lock(func() {
		if w.stop == nil {
			s.Since = time.Now()
			w.stop = &s
		}
	})
	w.ShortenGrace(s.Grace)
}

// ShortenGrace leaves a pod that ends no more than this time.
func (w *worker) ShortenGrace(grace time.Duration) {
	w.lock(func() { w.endLocked(grace) })
	w.poke()
}

// CleanedUp says whether the pod's processes, volumes and control group are gone.
func (w *worker) CleanedUp() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.known.Cleaned
}

// ended says whether the pod holds none of the node's resources any more.
func (w *worker) ended() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.gone || pods.Terminal(w.pod) || (w.stop != nil && w.stop.Reason != "")
}

// run works until the pod is finished (true) or ctx ends.
func (w *worker) run(ctx context.Context) bool {
	defer w.wg.Wait()
	retry := time.Second
	for {
		until, finished, err := w.advance(ctx)
		if finished {
			return true
		}
		var timer <-chan time.Time
		switch {
		case ctx.Err() != nil:
			return false
		case err != nil:
			w.log.Warn("cannot sync the pod; retrying", "after", retry, "err", err)
			w.reportSyncError(w.transition.String(), err)
			timer = time.After(retry)
			retry = min(2*retry, 20*time.Second)
		default:
			retry = time.Second
			if d := w.nextWake(until); d > 0 {
				timer = time.After(d)
			}
		}
		if !w.rest(ctx, timer) {
			return false
		}
	}
}

// rest waits until there is a reason to look at the pod again; false: ctx has ended. That volumes are to be brought up
// to date is none.
func (w *worker) rest(ctx context.Context, timer <-chan time.Time) bool {
	for {
		var refresh <-chan time.Time
		if at, ok := w.nextRefresh(); ok {
			refresh = time.After(time.Until(at))
		}
		select {
		case <-ctx.Done():
			return false
		case <-w.wake:
			return true
		case <-timer:
			return true
		case <-refresh:
			w.refreshVolumes(ctx)
		case <-w.fresh:
		}
	}
}

// nextRefresh is when the pod's volumes are to be brought up to date; false: they are not, or that is under way.
func (w *worker) nextRefresh() (time.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.pod
	return w.refreshed.Add(refreshEvery), p != nil && !w.gone && w.stop == nil && w.known.Prepared && !w.refresh && !pods.Terminal(p) && w.deps.parts.Refreshable(p)
}

// nextWake is how long to sleep when nothing happens; 0: for good.
func (w *worker) nextWake(until time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.deadline(); !d.IsZero() && (until.IsZero() || d.Before(until)) {
		until = d
	}
	if retry := time.Now().Add(saveRetryInterval); w.hasUnsavedState() && (until.IsZero() || retry.Before(until)) {
		until = retry
	}
	if until.IsZero() {
		return 0
	}
	return max(time.Until(until), 10*time.Millisecond)
}

// deadline is when activeDeadlineSeconds ends the pod.
func (w *worker) deadline() time.Time {
	p := w.pod
	if p == nil || w.stop != nil || p.Spec.ActiveDeadlineSeconds == nil || w.active.IsZero() || pods.Terminal(p) {
		return time.Time{}
	}
	return w.active.Add(time.Duration(*p.Spec.ActiveDeadlineSeconds) * time.Second)
}

// advance steps until the pod has to wait.
func (w *worker) advance(ctx context.Context) (until time.Time, finished bool, err error) {
	defer w.deps.metrics.advanced(time.Now())
	for range maxSteps {
		if ctx.Err() != nil {
			return time.Time{}, false, ctx.Err()
		}
		w.transition = pods.Wait
		in := w.snapshot()
		if in.Stop != nil {
			w.over()
		}
		if in.Observed, err = w.obs.Observe(ctx); err != nil {
			return time.Time{}, false, err
		}
		w.deps.logs.ended.Observe(w.ref, in.Containers)
		w.deps.network.markOutdatedSandboxesNotReady(in.Sandboxes)
		retireDisconnectedSandboxes(in.Pod, in.Sandboxes)
		w.lock(func() { w.runs = in.Live() })
		w.exits.logNew(w.log, in.Containers)
		in.Now = time.Now() // A container may have started or exited during the observation.
		w.times.Date(&in.Observed, in.Now)
		var change status.Resize
		if in.Pod != nil {
			in.Pod, change = w.deps.podWithAllocatedResources(in.Pod)
			w.deps.allocations.held(in.Pod, &in.Observed)
			in.LimitsChanged = in.Prepared && !w.deps.limits.limited(in.Pod, in.Observed, w.limits)
		}
		inAPI := in.Pod
		if len(in.Containers) == 0 {
			in.Pod = w.outcome.applyToPod(in.Pod)
		}
		w.updateCheckpoint(in)
		w.retryTerminationRecord()
		w.updateCPUPinning(ctx, in)
		w.watchProbes(ctx, &in)
		if wait, err := w.mustWaitForOtherPods(ctx, in); err != nil {
			return time.Time{}, false, err
		} else if wait {
			in.PrepareAfter = in.Now.Add(predecessorPollInterval)
		}
		d := w.applyFencing(ctx, in, pods.Step(in))
		w.done.Store(d.Done)
		w.stopped.Store(d.Done && !in.Live() && len(in.Starting) == 0)
		w.noteEnd(in, d)
		w.publish(inAPI, in, d, resizing(in, change))
		if d.Done {
			w.recordOutcome(in)
		}
		if d.Kind != pods.Wait {
			w.log.Debug("transition", "kind", d.Kind.String(), "container", d.Container, "sandbox", d.SandboxID)
		}
		switch d.Kind {
		case pods.Wait:
			w.refreshVolumes(ctx)
			return d.Until, false, nil
		case pods.Finish:
			return time.Time{}, true, w.finish()
		}
		w.transition = d.Kind
		if err := w.act(ctx, in, d.Action); err != nil {
			return time.Time{}, false, err
		}
	}
	return time.Now().Add(time.Second), false, nil
}

// retireDisconnectedSandboxes marks a sandbox that has lost its address as not ready, so that it is replaced. containerd
// reports no address once the network namespace's mount is gone.
func retireDisconnectedSandboxes(pod *v1.Pod, sandboxes []pods.Sandbox) {
	for i := range sandboxes {
		if sandboxes[i].NoAddress && pod != nil && !pod.Spec.HostNetwork {
			sandboxes[i].Ready = false
		}
	}
}

// snapshot copies what the next step looks at. It is taken before the runtime
// is asked, so that an operation that ends in between counts as under way.
func (w *worker) snapshot() pods.Input {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if d := w.deadline(); !d.IsZero() && !now.Before(d) {
		w.stop = &pods.Stop{Since: now, Grace: grace(w.pod), Reason: "DeadlineExceeded", Message: "Pod was active on the node longer than the specified deadline"}
		w.deps.events.pod(w.pod, v1.EventTypeNormal, "DeadlineExceeded", w.stop.Message)
	}
	in := w.known
	in.Pod, in.Gone, in.Stop, in.Now = w.pod, w.gone, w.stop, now
	in.DiskShort = w.deps.diskPressure()
	in.MaxRestartDelay = w.deps.maxRestartDelay
	in.StoppedBoxes = maps.Clone(in.StoppedBoxes)
	in.ImageReady = maps.Clone(in.ImageReady)
	in.Pulling = maps.Clone(in.Pulling)
	in.Starting = maps.Clone(in.Starting)
	in.Stopping = maps.Clone(in.Stopping)
	in.Hooked = maps.Clone(in.Hooked)
	in.Restarting = maps.Clone(in.Restarting)
	in.Refusals = maps.Clone(in.Refusals)
	in.Holds = maps.Clone(in.Holds)
	in.Crashes = maps.Clone(in.Crashes)
	return in
}

// watchProbes makes the running containers' probes and reads their results.
func (w *worker) watchProbes(ctx context.Context, in *pods.Input) {
	in.Probes = map[string]pods.Probe{}
	if in.Pod == nil {
		return
	}
	ip := ""
	if sb := in.ReadySandbox(); sb != nil {
		ips := sb.IPs
		if in.Pod.Spec.HostNetwork {
			ips = w.deps.network.hostIPs()
		}
		if len(ips) > 0 {
			ip = ips[0]
		}
	}
	var running []probes.Instance
	add := func(c *v1.Container) {
		if k := in.Newest(c.Name); k != nil && k.State == pods.Running && !in.Starting[c.Name] {
			i := probes.Instance{ID: k.ID, Container: withExpandedProbes(c), StartedAt: k.Began}
			i.WasStarted, i.WasReady = status.Reported(in.Pod, c.Name, k.ID)
			running = append(running, i)
		}
	}
	for i := range in.Pod.Spec.InitContainers {
		if c := &in.Pod.Spec.InitContainers[i]; pods.Restartable(c) {
			add(c)
		}
	}
	for i := range in.Pod.Spec.Containers {
		add(&in.Pod.Spec.Containers[i])
	}
	w.deps.probes.Sync(ctx, in.Pod, ip, running, in.Stop != nil || in.Gone || in.Pause != nil || in.Finishing())
	for id, s := range w.deps.probes.States(w.ref.UID) {
		in.Probes[id] = pods.Probe{LivenessFailed: s.LivenessFailed, StartupFailed: s.StartupFailed, Started: s.Started, Grace: s.Grace, Message: s.Message}
	}
}

// publish tells the pod's status. existsInAPI is in.Pod with the status that the API has.
func (w *worker) publish(inAPI *v1.Pod, in pods.Input, d pods.Decision, change status.Resize) {
	if in.Pod == nil || in.Gone {
		return
	}
	ready := map[string]status.Readiness{}
	for id, s := range w.deps.probes.States(w.ref.UID) {
		ready[id] = status.Readiness{Started: s.Started, Ready: s.Ready && in.Pause == nil}
	}
	if len(w.lastIPs) == 0 {
		w.lastIPs = in.Pod.Status.PodIPs
	}
	st := status.Compute(status.Input{Pod: in.Pod, Observed: in.Observed, Waiting: d.Waiting, Probes: ready, Done: d.Done, Stop: in.Stop, Resize: change,
		HostIPs: w.deps.network.hostIPs(), Now: w.deps.now(), DelayTerminalPhase: holdsClaims(in), LastIPs: w.lastIPs})
	if len(st.PodIPs) > 0 { // A short pod can finish before the API has its addresses.
		w.lastIPs = st.PodIPs
	}
	w.setDeviceHealth(in.Pod, &st)
	if w.resizes && !change.Running && in.Stop == nil && !d.Done {
		w.deps.events.resize(in.Pod, v1.EventTypeNormal, "ResizeCompleted", "completed", "")
	}
	w.resizes = change.Running
	w.deps.status.report(inAPI, st, w.updatePod)
	for name, h := range d.Waiting {
		if h.Reason == "CrashLoopBackOff" && w.tellAgain(name) {
			w.deps.events.container(in.Pod, name, v1.EventTypeWarning, "BackOff", "Back-off restarting failed container "+name+" in pod "+in.Pod.Name+"_"+in.Pod.Namespace+"("+string(in.Pod.UID)+")")
		}
	}
}

// tellAgain says whether it is time to tell again that a container waits for
// its restart: what is told too often is dropped with the rest.
func (w *worker) tellAgain(container string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.backoffTold[container]) < 15*time.Second {
		return false
	}
	w.backoffTold[container] = time.Now()
	return true
}

// refreshVolumes brings volumes up to date, aside, when it is time.
func (w *worker) refreshVolumes(ctx context.Context) {
	if at, ok := w.nextRefresh(); !ok || time.Now().Before(at) {
		return
	}
	var pod *v1.Pod
	w.lock(func() { pod, w.refresh = w.pod, true })
	pod, _, _ = w.deps.allocations.of(pod)
	w.wg.Go(func() {
		if w.deps.fencing.Suspended(pod.UID) {
			w.log.Debug("not refreshing the volumes of a pod that is cut off")
		} else if err := w.deps.parts.Refresh(ctx, pod); err != nil && ctx.Err() == nil {
			w.log.Warn("cannot refresh the pod's volumes", "err", err)
			w.recordWarningEvent(pod, "FailedMount", err.Error())
		}
		w.mu.Lock()
		// Not all pods of a node at the same moment.
		w.refreshed, w.refresh = time.Now().Add(-time.Duration(rand.Int64N(int64(refreshEvery/4)))), false
		w.mu.Unlock()
		select {
		case w.fresh <- struct{}{}:
		default:
		}
	})
}

// whilePodLives is ctx for what the pod's end is not to wait for.
func (w *worker) whilePodLives(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(w.life, cancel)
	return ctx, func() { stop(); cancel() }
}

// aside runs what takes long beside the worker and wakes it after.
func (w *worker) aside(f func()) {
	w.wg.Go(func() {
		defer w.poke()
		f()
	})
}

// backoff is how long to leave a kind of transition alone that failed again.
func (w *worker) backoff(k pods.Kind, most time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.failures[k]
	w.failures[k]++
	d := time.Second << min(n, 10)
	return min(d, most)
}

func (w *worker) succeeded(k pods.Kind) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.failures, k)
}

func (w *worker) lock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *worker) UID() types.UID { return w.ref.UID }
