package controlplane

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/scheduling"
)

// stopWithin is how long the tasks of a term have to stop when it ends. A peer
// whose tasks do not stop ends its process: two leaders must not act for long.
const stopWithin = 15 * time.Second

// deciders is the duty that runs the controllers and the scheduler.
const deciders = "controllers-and-scheduler"

// lead does what the leader does, from when this peer has become it until ctx
// ends. It returns when everything has stopped.
func (p *Peer) lead(ctx context.Context, term uint64) {
	log := p.log.With("term", term)
	log.Info("leading: scheduler and controllers start")
	reg := prometheus.NewRegistry()
	p.termMetrics.current.Store(reg)
	t := &leadership{peer: p, reg: reg}
	duties := t.duties()
	p.setLeadership(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		runAll(ctx, log, duties)
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(stopWithin):
		p.fatal(fmt.Errorf("the tasks of term %d did not stop within %v of its end", term, stopWithin))
	}
	p.setLeadership(nil)
	p.termMetrics.current.Store(nil)
	log.Info("no longer leading: scheduler and controllers have stopped")
}

// leadership is what runs in one term.
type leadership struct {
	peer    *Peer
	reg     *prometheus.Registry
	all     []*duty
	manager *controllers.Manager
	sched   *scheduling.Scheduler
}

func (t *leadership) duties() []*duty {
	if t.peer.id.Alone {
		return nil
	}
	t.all = []*duty{{name: deciders, run: t.untilReplaced(t.runDeciders)}}
	t.all = append(t.all, &duty{name: "store-space", run: t.peer.relieve}, &duty{name: "retired-authorities", run: t.peer.forgetRetired})
	t.all = append(t.all, &duty{name: "applications", run: t.peer.applyApplications},
		&duty{name: "supply", run: atOnce(t.peer.supply.Collect)}, &duty{name: "upgrade", run: atOnce(t.peer.upgrades.Lead)})
	if t.peer.id.Cluster.VIP != "" {
		holder := &duty{name: "virtual-address", run: func(ctx context.Context, ready func()) error {
			h, err := t.peer.vip()
			if err != nil {
				return err
			}
			if _, err := t.peer.awaitAPI(ctx); err != nil {
				return nil //nolint:nilerr // ctx has ended
			}
			if err := h.AwaitLink(ctx); err != nil {
				return nil //nolint:nilerr // ctx has ended
			}
			ready()
			return h.Hold(ctx)
		}}
		t.all = append(t.all, holder, t.peer.vipHandover(holder))
	}
	return t.all
}

// atOnce is a duty that has nothing to prepare.
func atOnce(run func(context.Context) error) func(context.Context, func()) error {
	return func(ctx context.Context, ready func()) error {
		ready()
		return run(ctx)
	}
}

// runDeciders runs the controllers and the scheduler on one set of caches. Each
// controller is supervised by the manager; an error here concerns them all.
func (t *leadership) runDeciders(ctx context.Context, ready func()) error {
	p := t.peer
	api, err := p.awaitAPI(ctx)
	if err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	p.mu.Lock()
	earlier := p.cachesGone
	p.mu.Unlock()
	if earlier != nil { // short terms must not heap them up
		select {
		case <-earlier:
		case <-time.After(time.Minute):
			p.log.Warn("the informer caches of an earlier leadership term did not shut down: restart controld to free their memory")
		case <-ctx.Done():
			return nil
		}
	}
	conf := rest.CopyConfig(api.LoopbackConfig())
	conf.UserAgent = "controld"
	client, err := kubernetes.NewForConfig(conf)
	if err != nil {
		return fmt.Errorf("make client: %w", err)
	}
	ca, err := p.pki.Authority()
	if err != nil {
		return err
	}
	nets, err := p.id.Cluster.Networks()
	if err != nil {
		return err
	}
	factory := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(api.Share))
	usage, err := quotaUsage(factory)
	if err != nil {
		return err
	}
	sign, trusts, err := signAccountTokens(p.pki)
	if err != nil {
		return err
	}
	check, err := policyCheck(conf)
	if err != nil {
		return err
	}
	limited := rest.CopyConfig(conf)
	if qps := p.cfg.ControllerQPS; qps > 0 {
		limited.QPS, limited.Burst = qps, cmp.Or(p.cfg.ControllerBurst, max(1, int(2*qps)))
	}
	balancer, err := p.loadBalancer()
	if err != nil {
		return err
	}
	m, err := controllers.New(controllers.Config{
		RestConfig: limited, Informers: factory, QuotaUsage: usage, SignAccountToken: sign, TrustsAccountKey: trusts, PolicyCheck: check,
		Signer: ca.Key, CACert: ca.Chain(), RootCA: ca.TrustPEM(), ClusterCIDRs: nets.Pods, AddPodCIDR: api.AddPodCIDR,
		NodeMonitorGracePeriod: time.Duration(p.cfg.NodeMonitorGracePeriod),
		LoadBalancer:           balancer,
		ControlPlane:           p.apiIdentities(nets.Services),
		Workers:                p.cfg.Workers, Log: p.log, Registerer: t.reg,
	})
	if err != nil {
		return err
	}
	s, err := scheduling.New(scheduling.Config{Client: client, Informers: factory, Profiles: p.profiles, Log: p.log, Registerer: t.reg})
	if err != nil {
		return err
	}
	p.mu.Lock()
	t.manager, t.sched = m, s
	p.mu.Unlock()
	ready()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ended := make(chan error, 2)
	run := func(name string, f func(context.Context) error) {
		defer func() {
			if r := recover(); r != nil {
				ended <- fmt.Errorf("%s: %w: %v", name, errPanic, r)
			}
		}()
		if err := f(ctx); err != nil {
			ended <- fmt.Errorf("%s: %w", name, err)
			return
		}
		ended <- nil
	}
	go run("controllers", m.Run)
	go run("scheduler", s.Run)
	first := <-ended
	cancel(first)
	second := <-ended
	// Caches decide nothing, and those of a large cluster are long in ending while they are filled.
	gone := make(chan struct{})
	p.mu.Lock()
	p.cachesGone = gone
	p.mu.Unlock()
	go func() {
		defer close(gone)
		factory.Shutdown()
	}()
	if first != nil {
		return first
	}
	return second
}

func (t *leadership) status() []peer.DutyStatus {
	var out []peer.DutyStatus
	for _, d := range t.all {
		out = append(out, d.status())
	}
	p := t.peer
	p.mu.Lock()
	m, s := t.manager, t.sched
	p.mu.Unlock()
	if s != nil {
		d := peer.DutyStatus{Name: "scheduler", Healthy: true}
		if err := s.Health(); err != nil {
			d.Healthy, d.Message = false, err.Error()
		}
		out = append(out, d)
	}
	if m != nil {
		for _, c := range m.Health() {
			out = append(out, peer.DutyStatus{Name: "controller/" + c.Name, Healthy: c.Healthy, Message: c.Message, Restarts: c.Restarts, LastError: c.LastError})
		}
	}
	return out
}

// followLeadership leads while this peer is the raft leader and serves the API.
func (p *Peer) followLeadership(ctx context.Context) error {
	news := p.node.Leadership()
	stop := func() {}
	defer func() { stop() }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case l, ok := <-news:
			if !ok {
				return nil
			}
			stop()
			stop = func() {}
			if !l.IsLeader {
				continue
			}
			lctx, cancel := context.WithCancel(ctx)
			done := make(chan struct{})
			go func() {
				defer close(done)
				p.lead(lctx, l.Term)
			}()
			stop = func() { cancel(); <-done }
		}
	}
}

func (p *Peer) setLeadership(t *leadership) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.term = t
}
