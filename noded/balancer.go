package noded

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes/scheme"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/announce/services"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// current is how long what this node knows of the cluster counts as true after the control plane took something from it,
// such as its heartbeat each 10 s. It is shorter than the control plane waits before it gives the node up.
// A node whose heartbeats come each 20 s, since the control plane waits 40 s or more, has as much to spare.
const current, currentIfPatient = 25 * time.Second, 35 * time.Second

// taken remembers when the control plane last took a write of this node. Answers to reads say less: they may be those of
// a peer that is cut off together with the node.
type taken struct{ last atomic.Pointer[time.Time] }

func (t *taken) lately(patient bool) bool {
	last := t.last.Load()
	return last != nil && (time.Since(*last) < current || patient && time.Since(*last) < currentIfPatient)
}

// watch returns a transport that sees to it.
func (t *taken) watch(next http.RoundTripper) http.RoundTripper { return &writes{t, next} }

type writes struct {
	taken *taken
	next  http.RoundTripper
}

func (w *writes) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := w.next.RoundTrip(r)
	if err == nil && r.Method != http.MethodGet && resp.StatusCode < 300 {
		now := time.Now()
		w.taken.last.Store(&now)
	}
	return resp, err //nolint:wrapcheck // client-go looks for its causes by value
}

// WrappedRoundTripper lets client-go reach the transport below.
func (w *writes) WrappedRoundTripper() http.RoundTripper { return w.next }

func announced(cfg config.Config) string { return filepath.Join(cfg.StateDir, "announced.json") }

// ResetBalancers takes from a host what load balancers have on it.
func ResetBalancers(cfg config.Config) error { return services.Reset(announced(cfg)) }

// balancers makes the parts that announce the addresses of Services of type LoadBalancer: to the segment, and to routers.
func (d *daemon) balancers(reg prometheus.Registerer) error {
	d.events = record.NewBroadcaster()
	changed := make(chan struct{}, 1)
	d.hosts.Notify(func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	cluster := services.Cluster{
		Services: d.svcs.Core().V1().Services(), Slices: d.svcs.Discovery().V1().EndpointSlices(), Nodes: d.nodes.Core().V1().Nodes(),
		NodeName: d.name, Logger: d.log, Events: d.events.NewRecorder(scheme.Scheme, v1.EventSource{Component: "loadbalancer", Host: d.name}),
	}
	d.lb = services.New(services.Config{Cluster: cluster, Alive: d.hosts.Alive, Changed: changed, StateFile: announced(d.cfg),
		Isolated: d.hosts.Isolated, Returning: d.hosts.Returning, Serves: settled(d.serves, podStatusDelay),
		Heard: func() bool { return d.taken.lately(d.agent.Patient()) }})
	custom, err := dynamic.NewForConfig(d.client.Config("noded/" + version.Get().GitVersion))
	if err != nil {
		return fmt.Errorf("make the API client for BGPPeers: %w", err)
	}
	d.bgp = services.NewSpeaker(services.SpeakerConfig{Cluster: cluster, Client: custom, Serves: d.serves, HostStops: hostStops,
		StateFile: filepath.Join(d.cfg.StateDir, "bgp.json")})
	return reg.Register(d.bgp)
}

// serves tells whether the Service rules were written: the first write has all of them.
func (d *daemon) serves() bool {
	return slices.ContainsFunc(d.plane.Status(), func(s dataplane.Status) bool { return s.State == dataplane.Done })
}

// podStatusDelay is how long the API may still show the pods of before a reboot as ready once the Service rules are written.
const podStatusDelay = 5 * time.Second

// settled returns a function that is true once a delay has passed since it first found ready true. It serves one goroutine.
func settled(ready func() bool, delay time.Duration) func() bool {
	var since time.Time
	return func() bool {
		if since.IsZero() && ready() {
			since = time.Now()
		}
		return !since.IsZero() && time.Since(since) >= delay
	}
}

// hostStops tells whether the host is being shut down.
func hostStops() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // it fails for all states but one
	return strings.TrimSpace(string(out)) == "stopping"
}

// runBalancers runs the one for the segment with the node's report, and the events of both, until ctx ends.
func (d *daemon) runBalancers(ctx context.Context) error {
	d.events.StartRecordingToSink(&typedcore.EventSinkImpl{Interface: d.kube.CoreV1().Events("")})
	defer d.events.Shutdown()
	bootID, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, the Node's status has none either
	reporter := services.NewReporter(services.ReporterConfig{Keeper: d.lb, Nodes: d.kube.CoreV1().Nodes(),
		BootID: strings.TrimSpace(string(bootID)), Ignore: d.nets.All()})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { reporter.Watch(ctx); return nil })
	group.Go(func() error { return reporter.Run(ctx) })
	group.Go(func() error { return d.lb.Run(ctx) })
	return group.Wait()
}
