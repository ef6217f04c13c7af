package leader

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/controlplane/warmcache"
	"github.com/tripod-cluster/tripod/internal/kube/clientmetrics"
	"github.com/tripod-cluster/tripod/scheduling"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

const (
	// cacheWait is how long a cache that does not catch up delays the controllers that do not read it.
	cacheWait = 5 * time.Second
	// schedulerHeadStart is how long the controllers wait for the scheduler to place the pending pods.
	schedulerHeadStart = 500 * time.Millisecond
	// headStartPerPod bounds the time that a new scheduler gets to read the pods, as it must after this peer's start. The
	// controllers would otherwise compete with it by reading all pods too.
	headStartPerPod = 100 * time.Microsecond
)

// standby is a scheduler and its informers, prepared for this peer's next term. The scheduler follows the cluster, but
// places no pod until activate lets its caches sync. A standby serves one term, so no assumed pod or reservation
// outlives the term that made it.
type standby struct {
	ctx       context.Context // ends with the term, or with the first failure as its cause
	cancel    context.CancelCauseFunc
	created   time.Time
	informers *warmcache.View
	scheduler *scheduling.Scheduler
	metrics   *prometheus.Registry
	stopped   chan struct{} // closed when the scheduler has stopped
}

// prepareStandbys starts the caches, and keeps a standby ready until ctx ends.
func (r *Runner) prepareStandbys(ctx context.Context) error {
	api, err := r.API.Await(ctx)
	if err != nil {
		return err
	}
	cacheClient, err := kubernetes.NewForConfig(configAs(api, controllerauth.ManagerUser))
	if err != nil {
		return fmt.Errorf("create the informers' client: %w", err)
	}
	schedulerClient, err := kubernetes.NewForConfig(configAs(api, controllerauth.SchedulerUser))
	if err != nil {
		return fmt.Errorf("create the scheduler's client: %w", err)
	}
	future := futureResources(api.FutureResources())
	caches, err := warmcache.Start(ctx, warmcache.Config{
		Unserved:     future,
		APIInformers: api.Informers(), ReadIndex: r.Raft.ReadIndex, LastWrite: api.LastWrite, Customize: api.UseDirectInformer,
		NewFactory: func() informers.SharedInformerFactory {
			return future.withEmptyInformers(informers.NewSharedInformerFactoryWithOptions(cacheClient, 0, informers.WithTransform(api.Share)))
		},
	})
	if err != nil {
		return err
	}
	profiles := r.Profiles.WithGates(plugin.ReadGates(utilfeature.DefaultFeatureGate.Enabled)) // The API server has set the gates by now.
	r.standbys.run(ctx, r.Log, func() *standby {
		return startStandby(ctx, caches, scheduling.Config{Client: schedulerClient, Profiles: profiles, Log: r.Log})
	})
	return nil
}

// startStandby starts a standby. If it fails, now or later, activate returns the error.
func startStandby(ctx context.Context, caches *warmcache.Set, config scheduling.Config) *standby {
	s := &standby{created: time.Now(), metrics: prometheus.NewRegistry(), stopped: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	s.informers = caches.NewView(s.ctx, s.cancel)
	config.Informers, config.Registerer = s.informers, s.metrics
	var err error
	if s.scheduler, err = scheduling.New(config); err != nil {
		s.cancel(err)
		close(s.stopped)
		return s
	}
	go func() {
		defer close(s.stopped)
		s.run("scheduler", s.scheduler.Run)
	}()
	return s
}

// run calls f, and cancels the standby when f returns or panics. name is also a label of the rest_client metrics.
func (s *standby) run(name string, f func(context.Context) error) {
	defer func() {
		if cause := recover(); cause != nil {
			s.cancel(fmt.Errorf("%s: %w: %v", name, errPanic, cause))
		}
		s.cancel(nil)
	}()
	if err := f(clientmetrics.WithComponent(s.ctx, name)); err != nil {
		s.cancel(fmt.Errorf("%s: %w", name, err))
	}
}

// activate lets the scheduler place pods, and returns when the controllers should start.
func (s *standby) activate(log *slog.Logger) error {
	began := time.Now()
	if err := s.informers.Open(); err != nil {
		s.cancel(err)
	}
	ctx, cancel := context.WithTimeout(s.ctx, cacheWait)
	defer cancel()
	switch stale := s.informers.AwaitFresh(ctx); {
	case s.ctx.Err() != nil:
		return context.Cause(s.ctx)
	case len(stale) > 0:
		log.Warn("some caches have not caught up; the scheduler and the controllers that read them are waiting", "resources", stale)
	default:
		log.Info("the caches have caught up", "took", time.Since(began))
	}
	pods := s.informers.Count(corev1.SchemeGroupVersion.WithResource("pods"))
	ctx, cancel = context.WithDeadline(s.ctx, s.created.Add(cacheWait+time.Duration(pods)*headStartPerPod))
	defer cancel()
	s.scheduler.AwaitRunning(ctx)
	ctx, cancel = context.WithTimeout(s.ctx, schedulerHeadStart)
	defer cancel()
	s.scheduler.AwaitIdle(ctx)
	return context.Cause(s.ctx)
}

func (s *standby) stop() {
	s.cancel(nil)
	<-s.stopped
}
