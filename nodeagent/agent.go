package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/probes"
	"github.com/tripod-cluster/tripod/nodeagent/static"
	"github.com/tripod-cluster/tripod/nodeagent/stats"
	"github.com/tripod-cluster/tripod/nodeagent/status"
	"github.com/tripod-cluster/tripod/nodeagent/unmet"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
)

// stallAfter is how long the sync loop may take for one turn before Healthy
// reports it: the timeout of its CRI calls and a margin.
const stallAfter = time.Minute

// podCgroups is what the agent asks of cgroups.Manager.
type podCgroups interface {
	Parent(types.UID, v1.PodQOSClass) string
	Ensure(types.UID, v1.PodQOSClass, cgroups.Limits) error
	EnsureClasses(cgroups.Classes) error
	WorkingSet(types.UID, v1.PodQOSClass) (int64, error)
	Tasks(types.UID, v1.PodQOSClass) (int64, error)
	Remove(types.UID) error
	Pods() []types.UID
}

// Agent runs the pods of one node. Make it with New, run it once.
type Agent struct {
	cfg         Config
	runtime     *cri.Client
	ends        *ends
	turns       turns // of containers
	boxTurns    turns // of sandboxes
	cgroups     podCgroups
	parts       parts.List       // what containers get beside their image
	volumes     *volumes.Manager // the first of parts, which has the pods' directories
	users       *userns.Ranges
	probes      *probes.Manager
	status      *status.Manager
	node        *node.Manager
	importer    *images.Importer
	puller      *images.Puller
	objects     *objects
	pods        *podCache
	outcomes    *outcomeStore
	disks       *diskUse
	allocations *allocations
	events      record.EventRecorder
	apparmor    bool
	host        cri.Host
	sysctls     unmet.Sysctls
	metrics     *metrics
	meter       *stats.Meter

	started    atomic.Bool
	lastSync   atomic.Pointer[time.Time] // the sync loop's last turn; nil before the first
	runtimeErr atomic.Pointer[error]
	closing    atomic.Bool // the host shuts down
	listed     atomic.Bool // the API has told which pods there are
	swept      atomic.Bool // every pod that the runtime had at the start has a worker

	podInformer atomic.Pointer[cache.SharedIndexInformer] // nil until the watch begins

	stirred atomic.Bool // a worker was woken since the host was last shared out

	// For the sync loop alone.
	sharedAt  time.Time
	misshared bool // told

	garbage   *images.Collector
	diskShort atomic.Bool
	cleared   time.Time     // when a disk that is short was last rid of what nobody needs; for its goroutine alone
	settle    time.Duration // settleAfter

	statics statics

	telling sync.Mutex // one pod at a time is taken, whichever source has it
	heard   bool       // under telling: the API has listed the pods
	// held are, under telling, pods of the API that wait for the end of its first list, since the node runs remembered ones.
	held map[types.UID]*v1.Pod

	admitting sync.Mutex // one decision at a time about who gets the node's resources

	mu      sync.Mutex
	workers map[types.UID]*worker
	reborn  map[types.UID]*v1.Pod // told of again while they end, for when they have
	spawn   func(*worker)         // starts a worker's goroutine; nil while the agent does not run
}

// New checks the configuration, measures the host and makes an Agent. Neither
// the runtime nor the API has to be up.
func New(cfg Config) (*Agent, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	a := &Agent{cfg: cfg, pods: newPodCache(), disks: newDiskUse(), settle: settleAfter, ends: newEnds(), turns: newTurns(), boxTurns: newTurns(), objects: newObjects(cfg.Client), workers: map[types.UID]*worker{}, reborn: map[types.UID]*v1.Pod{}}
	a.metrics = newMetrics()
	a.outcomes = &outcomeStore{dir: filepath.Join(cfg.RootDir, OutcomesDir), limit: maxOutcomes}
	if a.runtime, err = cri.Dial(cfg.CRIEndpoint, a.metrics.countCalls()); err != nil {
		return nil, fmt.Errorf("node agent: %w", err)
	}
	groups, err := cgroups.New(a.CgroupDriver())
	if err != nil {
		return nil, fmt.Errorf("node agent: %w", err)
	}
	a.cgroups = timedCgroups{groups, a.metrics}
	a.volumes = volumes.New(filepath.Join(cfg.RootDir, "pods"), cfg.Client, images.NewMounter(a.runtime, a.runtime.Conn()), a.facts, cfg.Logger, cfg.Volumes...)
	a.volumes.GoBy(cfg.Now)
	a.volumes.Alone = a.alone
	a.volumes.KubeletPods = cfg.KubeletPods
	a.volumes.Warn = func(pod *v1.Pod, reason, message string) { a.event(pod, v1.EventTypeWarning, reason, message) }
	a.volumes.Note = func(about apiruntime.Object, reason, message string) {
		a.events.Event(about, v1.EventTypeNormal, reason, message)
	}
	a.parts = append(parts.List{a.volumes}, cfg.Parts...)
	a.users = &userns.Ranges{Pods: filepath.Join(cfg.RootDir, "pods"), Etc: "/etc", PerPod: max(cfg.IDsPerPod, userns.Unit)}
	a.allocations = newAllocations(a.volumes.PodDir, cfg.Logger)
	a.probes = &probes.Manager{Exec: a.runtime, Changed: a.poke, Tell: a.probed}
	a.status = status.NewManager(cfg.Client, cfg.Logger, a.podAnswered)
	a.importer = &images.Importer{Dirs: []string{cfg.SystemImages, cfg.ImagesDir}, StateFile: filepath.Join(cfg.RootDir, "imported-images.json"),
		Images: a.runtime, Log: cfg.Logger, Pin: images.NewPinner(a.runtime, a.runtime.Conn()).Pin, Imported: a.imported, Failed: a.importFailed}
	a.puller = &images.Puller{Images: a.runtime, Pulled: images.OpenPulled(filepath.Join(cfg.RootDir, "pulled-images.json"), cfg.Logger), Imported: a.importer.Holds,
		Logins: "/var/lib/kubelet/config.json", Providers: cfg.Providers}
	if a.node, err = node.New(node.Config{
		Name: cfg.NodeName, Client: cfg.HeartbeatClient, LeaseRenewed: cfg.LeaseRenewed, IPs: func() []netip.Addr { return cfg.NodeIPs }, Capacity: cfg.Capacity, Reserved: cfg.SystemReserved, EvictionHard: cfg.EvictionHard,
		Eviction: cfg.Eviction, PodsMemory: groups.AllWorkingSet, PodsPIDs: groups.AllTasks,
		Labels: cfg.NodeLabels, Taints: cfg.NodeTaints, MaxPods: cfg.MaxPods, DaemonPort: cfg.DaemonPort, RootDir: cfg.RootDir,
		Runtime: a.runtime, Health: a.canSync, Network: a.networkReady, VolumesInUse: cfg.VolumesInUse, Offer: a.parts.Offer, Offered: a.parts.Offered, Log: cfg.Logger,
	}); err != nil {
		return nil, fmt.Errorf("node agent: %w", err)
	}
	memory := a.node.Capacity()[v1.ResourceMemory]
	a.host = cri.Host{Memory: memory.Value(), HugePages: cgroups.HugePages(), V2: groups.V2(), PodPIDs: cfg.PodPIDs, Protect: cfg.ProtectMemory, Throttle: cfg.ThrottleMemory, SeccompDefault: cfg.SeccompDefault}
	if a.host.LimitsSwap = cgroups.LimitsSwap(); a.host.LimitsSwap && cfg.LimitedSwap {
		a.host.Swap = node.Swap()
	}
	_, err = os.Stat("/sys/kernel/security/apparmor/profiles")
	a.apparmor = err == nil
	if a.sysctls, err = unmet.AllowSysctls(cfg.Sysctls); err != nil {
		return nil, fmt.Errorf("node agent: %w", err)
	}
	a.statics.dir, a.statics.kick, a.statics.mirrors = static.Dir{Path: cfg.StaticPods, Node: cfg.NodeName}, make(chan struct{}, 1), map[types.UID]*v1.Pod{}
	a.garbage = &images.Collector{Images: a.runtime, VolumeSpace: cfg.Eviction.VolumeSpace}
	a.meter = a.newMeter(groups.Tree())
	a.metrics.register(a, cfg.Registerer)
	return a, nil
}

// Run runs the node until ctx ends, then returns with every goroutine
// stopped and every container left as it is.
func (a *Agent) Run(ctx context.Context) error {
	if !a.started.CompareAndSwap(false, true) {
		return errors.New("node agent: Run called twice")
	}
	if err := os.MkdirAll(filepath.Join(a.cfg.RootDir, "pods"), 0o750); err != nil {
		return fmt.Errorf("node agent: %w", err)
	}
	a.openLogs()
	a.turned()
	stopEvents := a.startEvents()
	defer stopEvents()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { a.status.Run(ctx) })
	wg.Go(func() { a.node.Run(ctx) })
	wg.Go(func() { a.importer.Run(ctx) })

	a.mu.Lock()
	a.spawn = func(w *worker) {
		wg.Go(func() {
			if w.run(ctx) {
				a.forget(w)
			}
		})
	}
	a.mu.Unlock()
	last := a.shelved()
	a.withhold(last)
	a.syncStatic(last) // before the pods of the API, which take what room is left
	synced := a.watch(ctx, &wg)
	wg.Go(func() { a.keepMirrors(ctx) })
	wg.Go(func() { a.restock(ctx) })
	wg.Go(func() {
		if sleep(ctx, aloneAfter) {
			a.goAlone(ctx, last)
		}
	})
	wg.Go(func() { a.ends.listen(ctx, a.runtime.Conn(), a.cfg.SyncInterval) })
	wg.Go(func() { a.keepHouse(ctx) })
	wg.Go(func() { a.watchDisks(ctx) })
	wg.Go(func() { a.watchPressure(ctx, v1.NodeMemoryPressure, memoryPace) })
	wg.Go(func() { a.watchPressure(ctx, v1.NodePIDPressure, pidPace) })
	wg.Go(func() { a.watchPressure(ctx, v1.NodeDiskPressure, 1) })
	a.syncLoop(ctx, synced)
	cancel()
	a.mu.Lock()
	a.spawn = nil
	a.mu.Unlock()
	wg.Wait()
	a.probes.Wait()
	return nil
}

func (a *Agent) turned() {
	now := time.Now()
	a.lastSync.Store(&now)
}

// Healthy returns nil while the sync loop turns. It does not depend on the
// API or the runtime being reachable: a restart of the agent mends neither.
func (a *Agent) Healthy() error {
	last := a.lastSync.Load()
	if last == nil {
		return errors.New("node agent: not running yet")
	}
	if d := time.Since(*last); d > stallAfter {
		return fmt.Errorf("node agent: sync loop has not turned for %s", d.Round(time.Second))
	}
	return nil
}

// watch begins the watches on the node itself and, once that is known, on its pods,
// which are judged by it. It returns a function that says whether the pods have been
// listed once.
func (a *Agent) watch(ctx context.Context, wg *sync.WaitGroup) func() bool {
	own := func(field string) informers.SharedInformerOption {
		return informers.WithTweakListOptions(func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector(field, a.cfg.NodeName).String()
		})
	}
	podFactory := informers.NewSharedInformerFactoryWithOptions(a.cfg.Client, 0, own("spec.nodeName"))
	podInformer := podFactory.Core().V1().Pods().Informer()
	_ = podInformer.SetTransform(slimPod) // fails only for one that runs
	a.podInformer.Store(&podInformer)
	reg, err := podInformer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { a.podTold(o.(*v1.Pod)) },
		UpdateFunc: func(old, o any) { a.onPodUpdate(old.(*v1.Pod), o.(*v1.Pod)) },
		DeleteFunc: func(o any) {
			if t, ok := o.(cache.DeletedFinalStateUnknown); ok {
				o = t.Obj
			}
			if p, ok := o.(*v1.Pod); ok {
				a.onPodDelete(p)
			}
		},
	})
	if err != nil { // only for an informer that was stopped
		a.cfg.Logger.Error("pods are not watched", "err", err)
		return func() bool { return false }
	}
	nodeFactory := informers.NewSharedInformerFactoryWithOptions(a.cfg.Client, 0, own("metadata.name"))
	nodeReg, err := nodeFactory.Core().V1().Nodes().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { a.node.Found(o.(*v1.Node)) }, // before any pod is
		UpdateFunc: func(_, o any) { a.node.Told(o.(*v1.Node)) },
		DeleteFunc: func(any) { a.node.Deleted() },
	})
	if err != nil {
		a.cfg.Logger.Error("the node is not watched", "err", err)
		return func() bool { return false }
	}
	nodeFactory.Start(ctx.Done())
	wg.Go(nodeFactory.Shutdown)
	wg.Go(func() {
		if cache.WaitForCacheSync(ctx.Done(), nodeReg.HasSynced) {
			podFactory.Start(ctx.Done())
			podFactory.Shutdown()
		}
	})
	return reg.HasSynced
}

// onPodUpdate handles an update of the informer. After a relist, a pod that was deleted and created again under the
// same name arrives as one update. After a snapshot restore, a pod may also return to an earlier version.
func (a *Agent) onPodUpdate(old, p *v1.Pod) {
	switch {
	case old.UID != p.UID:
		a.onPodDelete(old)
	case old.DeletionTimestamp != nil && p.DeletionTimestamp == nil:
		a.onPodDelete(old) // A stop cannot be undone. The pod starts again when it is over.
	case older(p, old):
		a.pods.rewind(p.UID)
		a.status.Forget(p.UID) // What was sent is no longer in the API.
	}
	a.podTold(p)
}

func (a *Agent) onPodDelete(p *v1.Pod) {
	if a.mirrorTold(p, false) {
		return
	}
	a.telling.Lock()
	defer a.telling.Unlock()
	delete(a.held, p.UID)
	a.podRemoved(fromAPI(p))
}

// slimPod drops what nobody here reads, and is a third of a pod.
func slimPod(o any) (any, error) {
	if p, ok := o.(*v1.Pod); ok {
		p.ManagedFields = nil
	}
	return o, nil
}

func (a *Agent) servicesKnown() bool { return a.cfg.Services.Informer().HasSynced() }

// podAnswered takes a pod from the API's answer to a status sent. It may come
// after the pod was removed, and must not bring it back.
func (a *Agent) podAnswered(p *v1.Pod) {
	a.mu.Lock()
	w := a.workers[p.UID]
	a.mu.Unlock()
	if w != nil && !w.isGone() {
		w.told(a.pods.told(fromAPI(p)))
	}
}

// podTold takes a pod from the watch.
func (a *Agent) podTold(p *v1.Pod) {
	if p.Spec.NodeName != a.cfg.NodeName || a.mirrorTold(p, true) {
		return
	}
	a.telling.Lock()
	defer a.telling.Unlock()
	if a.held != nil && a.worker(p.UID) == nil {
		a.held[p.UID] = fromAPI(p)
		return
	}
	a.take(fromAPI(p))
}

// fromAPI is a pod of the API without what only the agent may say of it.
func fromAPI(p *v1.Pod) *v1.Pod {
	if _, says := p.Annotations[pods.SourceAnnotation]; says {
		p = p.DeepCopy()
		delete(p.Annotations, pods.SourceAnnotation)
	}
	return p
}

// take has a pod run, or go on as it is now, wherever it is from. a.telling is held.
func (a *Agent) take(p *v1.Pod) {
	a.mu.Lock()
	w := a.workers[p.UID]
	if w != nil && w.isGone() {
		a.reborn[p.UID] = p // as from a snapshot that was restored
		a.mu.Unlock()
		return
	}
	fresh := w == nil
	if fresh {
		if a.spawn == nil {
			a.mu.Unlock()
			return
		}
		w = newWorker(a, cri.PodRef(p))
		a.workers[p.UID] = w
	}
	a.mu.Unlock()
	p = a.pods.told(p)
	w.told(p)
	if !fresh {
		return
	}
	a.objects.expire(p.Namespace)
	w.outcome = a.outcomes.load(p.UID)
	if s, ok := a.condemned(p.UID); ok {
		w.end(s)
	} else if r := a.admission(w.outcome.apply(p)); r != nil {
		a.event(p, v1.EventTypeWarning, r.reason, r.message)
		w.fail(r.reason, "Pod was rejected: "+r.message, 0)
	}
	w.after = a.yielding()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.spawn != nil {
		a.spawn(w)
	}
}

// admission looks at a pod that has not run here yet, and gives it the
// resources that it asks for.
func (a *Agent) admission(p *v1.Pod) *refusal {
	if p.DeletionTimestamp != nil || pods.Terminal(p) {
		return nil
	}
	a.admitting.Lock()
	defer a.admitting.Unlock()
	if a.allocations.takeOver(p) {
		if !a.allocations.judged(p.UID) {
			a.tellUnmet(p, a.refuse(p))
		}
		return nil // it was admitted before
	}
	if r := a.refuse(p); r != nil {
		return r
	}
	if why := eviction.Unwelcome(p, a.node.Pressed()); why != "" {
		return &refusal{eviction.Reason, why}
	}
	r := admit(p, a.allocated(p.UID), a.nodeForAdmission())
	if r != nil && a.lookAgain() {
		r = admit(p, a.allocated(p.UID), a.nodeForAdmission())
	}
	if r != nil && !a.makeRoom(p) {
		return r
	}
	a.allocations.grant(p)
	a.tellUnmet(p, nil)
	return nil
}

// lookAgain asks the API for the Node as it is now: a refusal is for good, and what the scheduler knew of labels, taints
// and resources may not have come here yet.
func (a *Agent) lookAgain() bool {
	ctx, cancel := context.WithTimeout(context.Background(), objectTimeout)
	defer cancel()
	n, err := a.cfg.Client.CoreV1().Nodes().Get(ctx, a.cfg.NodeName, metav1.GetOptions{})
	if err != nil {
		a.cfg.Logger.Warn("a pod is refused by what was last known of the node", "node", a.cfg.NodeName, "err", err)
		return false
	}
	a.node.Told(n)
	return true
}

// running returns the pods that hold resources of the node, but for one.
func (a *Agent) running(but types.UID) []*v1.Pod {
	var out []*v1.Pod
	a.everyWorker(func(w *worker) {
		if w.uid() == but || w.ended() {
			return
		}
		if p := a.pods.get(w.uid()); p != nil {
			out = append(out, p)
		}
	})
	return out
}

// allocated returns the pods that hold resources of the node, but for one, each
// with what it was granted.
func (a *Agent) allocated(but types.UID) []*v1.Pod {
	out := a.running(but)
	for i, p := range out {
		out[i], _, _ = a.allocations.of(p)
	}
	return out
}

// nodeForAdmission is the Node with what this host has now.
func (a *Agent) nodeForAdmission() *v1.Node {
	n := a.node.Node().DeepCopy()
	for name, q := range a.node.Allocatable() {
		if n.Status.Allocatable == nil {
			n.Status.Allocatable = v1.ResourceList{}
		}
		n.Status.Allocatable[name] = q
	}
	a.leaveToParts(n.Status.Allocatable)
	return n
}

func (a *Agent) podRemoved(p *v1.Pod) {
	a.mu.Lock()
	w := a.workers[p.UID]
	delete(a.reborn, p.UID)
	a.mu.Unlock()
	if w != nil {
		w.removed(p)
	}
}

// forget drops a worker that finished.
func (a *Agent) forget(w *worker) {
	a.pods.drop(w.uid())
	a.allocations.drop(w.uid())
	a.status.Forget(w.uid())
	a.probes.Forget(w.uid())
	a.mu.Lock()
	delete(a.workers, w.uid())
	again := a.reborn[w.uid()]
	delete(a.reborn, w.uid())
	a.mu.Unlock()
	a.statics.changed()
	if again != nil {
		a.podTold(again)
	}
}

// worker is that of a pod; nil: it has none.
func (a *Agent) worker(uid types.UID) *worker {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.workers[uid]
}

func (a *Agent) poke(uid types.UID) {
	a.mu.Lock()
	w := a.workers[uid]
	a.mu.Unlock()
	if w != nil {
		w.poke()
	}
}

func (a *Agent) regranted(uid types.UID) {
	a.mu.Lock()
	w := a.workers[uid]
	a.mu.Unlock()
	if w != nil {
		w.regranted()
	}
}

func (a *Agent) everyWorker(f func(*worker)) {
	a.mu.Lock()
	ws := make([]*worker, 0, len(a.workers))
	for _, w := range a.workers {
		ws = append(ws, w)
	}
	a.mu.Unlock()
	for _, w := range ws {
		f(w)
	}
}

func (a *Agent) hostIPs() []string {
	out := make([]string, len(a.cfg.NodeIPs))
	for i, ip := range a.cfg.NodeIPs {
		out[i] = ip.String()
	}
	return out
}

// facts is what environment and downward API of a pod are read from.
func (a *Agent) facts(pod *v1.Pod) env.Facts {
	f := env.Facts{NodeName: a.cfg.NodeName, HostIPs: a.hostIPs(), Allocatable: a.node.Allocatable(), Objects: podObjects{a, pod},
		VolumesDir: filepath.Join(a.volumes.PodDir(pod.UID), "volumes")}
	if a.servicesKnown() {
		f.Services, _ = a.cfg.Services.Lister().List(labels.Everything()) // from memory: no error
	}
	for _, ip := range pod.Status.PodIPs {
		f.PodIPs = append(f.PodIPs, ip.IP)
	}
	return f
}

func (a *Agent) networkReady() error {
	if a.cfg.Network == nil {
		return nil
	}
	return a.cfg.Network.Ready()
}

// canSync says whether the runtime answered the last time it was listed.
func (a *Agent) canSync() error {
	if p := a.runtimeErr.Load(); p != nil && *p != nil {
		return fmt.Errorf("container runtime does not list its containers: %w", *p)
	}
	return a.Healthy()
}
