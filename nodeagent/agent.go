package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/internal/evictor"
	"github.com/tripod-cluster/tripod/nodeagent/internal/mirrorpods"
	"github.com/tripod-cluster/tripod/nodeagent/internal/nodeshutdown"
	"github.com/tripod-cluster/tripod/nodeagent/internal/podfence"
	"github.com/tripod-cluster/tripod/nodeagent/internal/sandboxcheck"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/probes"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// Agent runs the pods of one node. Make it with New, run it once.
type Agent struct {
	cfg     Config
	started atomic.Bool

	// Access to the container runtime and the API server.
	runtime *cri.Client
	node    *node.Manager
	status  *status.Manager
	events  *eventRecorder

	// The three sources of pods.
	watch   *apiWatch
	statics *staticSource
	offline *offlineSource

	workers   *podWorkers
	loop      *syncLoop
	mirrors   *mirrorpods.Manager
	evictions *evictor.Manager
	shutdown  *nodeshutdown.Manager
	fencing   *podfence.Manager
	probes    *probes.Manager
	images    *imageManager
	logs      *containerLogs
	env       *envResolver
	view      *podView

	sandboxProber *sandboxcheck.Prober
}

// New checks the configuration, measures the host and makes an Agent. Neither
// the runtime nor the API has to be up.
func New(cfg Config) (*Agent, error) {
	a, b, err := newUnwiredAgent(cfg)
	if err != nil {
		return nil, err
	}
	a.wire(b)
	return a, nil
}

// Run runs the node until ctx ends, then returns with every goroutine
// stopped and every container left as it is.
func (a *Agent) Run(ctx context.Context) error {
	if !a.started.CompareAndSwap(false, true) {
		return errors.New("node agent: Run called twice")
	}
	if err := os.MkdirAll(a.cfg.podsDir(), 0o750); err != nil {
		return fmt.Errorf("node agent: %w", err)
	}
	a.logs.openLogs()
	a.loop.turned()
	stopEvents := a.events.start()
	defer stopEvents()

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { a.status.Run(ctx) })
	wg.Go(func() { a.node.Run(ctx) })
	wg.Go(func() { a.images.importer.Run(ctx) })
	wg.Go(func() { a.images.sandboxChecker.Run(ctx) })
	wg.Go(func() { a.sandboxProber.Run(ctx) })
	a.workers.setWorkerStarter(func(w *worker) {
		wg.Go(func() {
			if w.run(ctx) {
				a.forget(w)
			}
		})
	})

	checkpointed := a.offline.loadCheckpointedPods()
	a.statics.sync(checkpointed) // Static pods are admitted before the pods of the API.
	synced := a.watch.start(ctx, &wg)
	wg.Go(func() { a.fencing.Run(ctx) })
	wg.Go(func() { a.mirrors.Run(ctx) })
	wg.Go(func() { a.env.keepCheckpointsComplete(ctx) })
	wg.Go(func() {
		if delay.Sleep(ctx, offlineStartDelay) {
			a.offline.startCheckpointedPods(ctx, checkpointed)
		}
	})
	wg.Go(func() { a.loop.lister.exits.Run(ctx, a.runtime.Conn(), a.cfg.SyncInterval) })
	wg.Go(func() { a.keepHouse(ctx) })
	wg.Go(func() { a.evictions.Run(ctx) })
	a.loop.run(ctx, synced)

	cancel()
	a.workers.setWorkerStarter(nil)
	wg.Wait()
	a.probes.Wait()
	return nil
}

// forget drops all state of a pod whose worker has finished. The worker is unregistered last, so that a new worker for
// the same UID cannot lose its state.
func (a *Agent) forget(w *worker) {
	a.workers.releasePod(w.UID())
	a.status.Forget(w.UID())
	a.probes.Forget(w.UID())
	recreated := a.workers.unregister(w.UID())
	a.mirrors.Trigger()
	if recreated != nil {
		a.watch.onPodAddedOrChanged(recreated)
	}
}

// Healthy returns nil while the sync loop is running. It does not depend on the API server or the runtime being
// reachable, because restarting the agent fixes neither.
func (a *Agent) Healthy() error { return a.loop.healthy() }

// ReadyPodsConfirmed reports whether this process has checked each pod that the API shows as ready, and has written the
// result. After a boot, Services send connections to pods that no longer run until then.
func (a *Agent) ReadyPodsConfirmed() bool {
	confirmed := a.loop.sources.initialPodListReceived.Load()
	a.workers.forEach(func(w *worker) {
		var pod *v1.Pod
		w.lock(func() {
			if !w.gone {
				pod = w.pod
			}
		})
		isReady := func(c v1.PodCondition) bool { return c.Type == v1.PodReady && c.Status == v1.ConditionTrue }
		if pod != nil && !pods.Static(pod) && slices.ContainsFunc(pod.Status.Conditions, isReady) && !a.status.Current(pod.UID) {
			confirmed = false
		}
	})
	return confirmed
}

// Close stops all pods for a shutdown of the host within the given time, lowest priority first. Each priority waits until
// the previous one has stopped and its volumes are unmounted. Pods whose containers always restart run again after the
// reboot; other pods fail (docs/decisions/0024). Until Open, the node is NotReady and starts no containers.
func (a *Agent) Close(ctx context.Context, within time.Duration) { a.shutdown.Shutdown(ctx, within) }

// Open lets pods run again after Close, when the shutdown was cancelled.
func (a *Agent) Open() { a.shutdown.Cancel() }
