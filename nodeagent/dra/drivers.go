package dra

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"
	drabeta "k8s.io/kubelet/pkg/apis/dra/v1beta1"

	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

// Drivers are the programs of this node that prepare claims.
type Drivers struct {
	cfg     Config
	metrics *metrics
	changed func(driver string, devices []deviceID) // their health

	callTimeout time.Duration
	goneAfter   time.Duration // without an instance that answers, until a driver's ResourceSlices are deleted
	startWithin time.Duration // the same at this process' start, when those that run register at once
	again       time.Duration // between tries to hear of health, and at first between those to delete slices

	wake chan struct{} // away has changed
	wg   sync.WaitGroup

	mu        sync.Mutex
	instances []*instance // in the order of their registrations
	// away are the drivers of which no instance answers, with the time at which their slices are deleted.
	away  map[string]time.Time
	ended bool
}

// instance is one registration of a driver. There are two while a newer takes an older one's place.
type instance struct {
	plugin plugins.Plugin
	conn   *grpc.ClientConn
	client drapb.DRAPluginClient
	stop   context.CancelFunc

	// Guarded by Drivers.mu.
	connected bool
	reports   reports
}

func newDrivers(cfg Config, m *metrics, changed func(string, []deviceID)) *Drivers {
	return &Drivers{cfg: cfg, metrics: m, changed: changed, wake: make(chan struct{}, 1), away: map[string]time.Time{},
		callTimeout: 45 * time.Second, goneAfter: 30 * time.Second, // kubelet's, which drivers count on
		startWithin: 5 * time.Second, again: 5 * time.Second}
}

// Register takes an instance of a driver in.
func (d *Drivers) Register(_ context.Context, p plugins.Plugin) error {
	if p.Name == "" {
		return fmt.Errorf("the DRA driver at %s has no name", p.Endpoint)
	}
	current := slices.Contains(p.Versions, drapb.DRAPluginService)
	if !current && !slices.Contains(p.Versions, drabeta.DRAPluginService) {
		return fmt.Errorf("DRA driver %s serves %q, and this node calls %s or %s: install another version of it", p.Name, p.Versions, drapb.DRAPluginService, drabeta.DRAPluginService)
	}
	// A connection that is never idle tells when the driver dies.
	conn, err := plugins.Dial(p.Endpoint, grpc.WithIdleTimeout(0), grpc.WithUnaryInterceptor(d.metrics.timed(p.Name)))
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	in := &instance{plugin: p, conn: conn, client: drapb.NewDRAPluginClient(conn), stop: stop}
	if !current {
		in.client = drabeta.V1Beta1ClientWrapper{DRAPluginClient: drabeta.NewDRAPluginClient(conn)}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended {
		in.close()
		return fmt.Errorf("DRA driver %s: noded ends, and the next one takes it in", p.Name)
	}
	d.drop(p.Socket)
	d.instances = append(d.instances, in)
	d.count(p.Name)
	d.wg.Go(func() { d.follow(ctx, in) })
	d.wg.Go(func() { d.hearHealth(ctx, in) })
	return nil
}

// Unregister forgets an instance.
func (d *Drivers) Unregister(_ context.Context, p plugins.Plugin) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.drop(p.Socket)
}

// drop forgets who registered from a socket. d.mu is held.
func (d *Drivers) drop(socket string) {
	if i := slices.IndexFunc(d.instances, func(in *instance) bool { return in.plugin.Socket == socket }); i >= 0 {
		in := d.instances[i]
		d.instances = slices.Delete(d.instances, i, i+1)
		in.close()
		d.count(in.plugin.Name)
	}
}

func (in *instance) close() {
	in.stop()
	_ = in.conn.Close() // fails if it is closed
}

// follow keeps an instance's connection up, and notes whether it is.
func (d *Drivers) follow(ctx context.Context, in *instance) {
	for {
		state := in.conn.GetState()
		if state == connectivity.Idle {
			in.conn.Connect()
		}
		d.mu.Lock()
		if up := state == connectivity.Ready; up != in.connected {
			in.connected = up
			d.count(in.plugin.Name)
		}
		d.mu.Unlock()
		if !in.conn.WaitForStateChange(ctx, state) {
			return
		}
	}
}

// answers says whether an instance of a driver does. d.mu is held.
func (d *Drivers) answers(driver string) bool {
	return slices.ContainsFunc(d.instances, func(in *instance) bool { return in.plugin.Name == driver && in.connected })
}

// count brings away up to date for a driver. d.mu is held.
func (d *Drivers) count(driver string) {
	if d.answers(driver) {
		delete(d.away, driver)
	} else if _, was := d.away[driver]; !was {
		d.away[driver] = time.Now().Add(d.goneAfter)
	}
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// pick returns whom to call of a driver: the newest instance that answers, else one that yet may.
func (d *Drivers) pick(driver string) (*instance, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var untried, dead *instance
	for _, in := range slices.Backward(d.instances) {
		if in.plugin.Name != driver {
			continue
		}
		switch in.conn.GetState() {
		case connectivity.Ready:
			return in, nil
		case connectivity.TransientFailure:
			dead = cmp.Or(dead, in)
		default:
			untried = cmp.Or(untried, in)
		}
	}
	switch {
	case untried != nil:
		return untried, nil
	case dead != nil:
		return nil, fmt.Errorf("DRA driver %s does not answer at %s: look at its pod on node %s", driver, dead.plugin.Endpoint, d.cfg.Node)
	}
	return nil, fmt.Errorf("DRA driver %s is not registered: see that its pod runs on node %s", driver, d.cfg.Node)
}

// Run deletes the ResourceSlices of drivers that have gone until ctx ends, and then ends all calls to drivers.
func (d *Drivers) Run(ctx context.Context) {
	d.wg.Go(func() { d.findSlices(ctx) })
	d.wipeSlices(ctx)
	d.mu.Lock()
	for _, in := range d.instances {
		in.close()
	}
	d.instances, d.ended = nil, true
	d.mu.Unlock()
	d.wg.Wait()
}
