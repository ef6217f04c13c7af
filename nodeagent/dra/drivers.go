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

// Drivers tracks the DRA drivers that are registered on this node.
type Drivers struct {
	cfg            Config
	metrics        *metrics
	onHealthChange func(driver string, devices []deviceID) // called when the health of devices changes

	callTimeout           time.Duration
	sliceWipeDelay        time.Duration // how long a driver may be disconnected before its ResourceSlices are deleted
	startupSliceWipeDelay time.Duration // replaces sliceWipeDelay at startup, when running drivers register immediately
	retryInterval         time.Duration // between health stream attempts; also the initial backoff for deleting slices

	wipeScheduleChanged chan struct{} // signals a change to sliceWipeTimeByDriver
	wg                  sync.WaitGroup

	mu        sync.Mutex
	instances []*driverInstance // in registration order
	// sliceWipeTimeByDriver maps each driver without a connected instance to the time when its ResourceSlices are deleted.
	sliceWipeTimeByDriver map[string]time.Time
	stopped               bool
}

// driverInstance is one registration of a driver. A driver has two during a rolling update.
type driverInstance struct {
	plugin plugins.Plugin
	conn   *grpc.ClientConn
	client drapb.DRAPluginClient
	stop   context.CancelFunc

	// Guarded by Drivers.mu.
	connected bool
	reports   healthReports
}

func newDrivers(cfg Config, m *metrics, onHealthChange func(string, []deviceID)) *Drivers {
	return &Drivers{cfg: cfg, metrics: m, onHealthChange: onHealthChange, wipeScheduleChanged: make(chan struct{}, 1), sliceWipeTimeByDriver: map[string]time.Time{},
		callTimeout: 45 * time.Second, sliceWipeDelay: 30 * time.Second, // kubelet's values, which drivers rely on
		startupSliceWipeDelay: 5 * time.Second, retryInterval: 5 * time.Second}
}

// Register adds a driver instance and connects to it.
func (d *Drivers) Register(_ context.Context, p plugins.Plugin) error {
	if p.Name == "" {
		return fmt.Errorf("the DRA driver at %s has no name", p.Endpoint)
	}
	current := slices.Contains(p.Versions, drapb.DRAPluginService)
	if !current && !slices.Contains(p.Versions, drabeta.DRAPluginService) {
		return fmt.Errorf("DRA driver %s serves %q, and this node calls %s or %s: install another version of it", p.Name, p.Versions, drapb.DRAPluginService, drabeta.DRAPluginService)
	}
	// Disable the idle timeout, so that the connection state shows when the driver dies.
	conn, err := plugins.Dial(p.Endpoint, grpc.WithIdleTimeout(0), grpc.WithUnaryInterceptor(d.metrics.latencyInterceptor(p.Name)))
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	in := &driverInstance{plugin: p, conn: conn, client: drapb.NewDRAPluginClient(conn), stop: stop}
	if !current {
		in.client = drabeta.V1Beta1ClientWrapper{DRAPluginClient: drabeta.NewDRAPluginClient(conn)}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		in.close()
		return fmt.Errorf("DRA driver %s: noded is shutting down and will register the driver after it restarts", p.Name)
	}
	d.removeInstance(p.Socket)
	d.instances = append(d.instances, in)
	d.updateSliceWipeTime(p.Name)
	d.wg.Go(func() { d.monitorConnection(ctx, in) })
	d.wg.Go(func() { d.watchHealth(ctx, in) })
	return nil
}

// Unregister removes a driver instance.
func (d *Drivers) Unregister(_ context.Context, p plugins.Plugin) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.removeInstance(p.Socket)
}

// removeInstance removes the instance that registered from socket. The caller holds d.mu.
func (d *Drivers) removeInstance(socket string) {
	if i := slices.IndexFunc(d.instances, func(in *driverInstance) bool { return in.plugin.Socket == socket }); i >= 0 {
		in := d.instances[i]
		d.instances = slices.Delete(d.instances, i, i+1)
		in.close()
		d.updateSliceWipeTime(in.plugin.Name)
	}
}

func (in *driverInstance) close() {
	in.stop()
	_ = in.conn.Close() // fails if it is closed
}

// monitorConnection keeps an instance connected and records its connection state.
func (d *Drivers) monitorConnection(ctx context.Context, in *driverInstance) {
	for {
		state := in.conn.GetState()
		if state == connectivity.Idle {
			in.conn.Connect()
		}
		d.mu.Lock()
		if up := state == connectivity.Ready; up != in.connected {
			in.connected = up
			d.updateSliceWipeTime(in.plugin.Name)
		}
		d.mu.Unlock()
		if !in.conn.WaitForStateChange(ctx, state) {
			return
		}
	}
}

// isConnected reports whether any instance of the driver is connected. The caller holds d.mu.
func (d *Drivers) isConnected(driver string) bool {
	return slices.ContainsFunc(d.instances, func(in *driverInstance) bool { return in.plugin.Name == driver && in.connected })
}

// updateSliceWipeTime schedules or cancels the deletion of a driver's ResourceSlices. The caller holds d.mu.
func (d *Drivers) updateSliceWipeTime(driver string) {
	if d.isConnected(driver) {
		delete(d.sliceWipeTimeByDriver, driver)
	} else if _, scheduled := d.sliceWipeTimeByDriver[driver]; !scheduled {
		d.sliceWipeTimeByDriver[driver] = time.Now().Add(d.sliceWipeDelay)
	}
	select {
	case d.wipeScheduleChanged <- struct{}{}:
	default:
	}
}

// pickInstance returns the driver's newest connected instance, or else one that is still connecting.
func (d *Drivers) pickInstance(driver string) (*driverInstance, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var untried, dead *driverInstance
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
		return nil, fmt.Errorf("DRA driver %s does not answer at %s: check its pod on node %s", driver, dead.plugin.Endpoint, d.cfg.Node)
	}
	return nil, fmt.Errorf("DRA driver %s is not registered: check that its pod is running on node %s", driver, d.cfg.Node)
}

// Run deletes the ResourceSlices of disconnected drivers until ctx is done, and then closes all driver connections.
func (d *Drivers) Run(ctx context.Context) {
	d.wg.Go(func() { d.findOrphanedSlices(ctx) })
	d.wipeSlices(ctx)
	d.mu.Lock()
	for _, in := range d.instances {
		in.close()
	}
	d.instances, d.stopped = nil, true
	d.mu.Unlock()
	d.wg.Wait()
}
