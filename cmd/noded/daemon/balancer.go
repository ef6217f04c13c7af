package daemon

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

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/announce/services"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// apiContactTimeout is how long the node trusts its view of the cluster after its last successful write, such as the
// heartbeat every 10 s. It is shorter than the time after which the control plane marks the node unreachable.
// slowHeartbeatContactTimeout gives the same margin when heartbeats are sent every 20 s, which they are if the control plane
// waits 40 s or more.
const apiContactTimeout, slowHeartbeatContactTimeout = 25 * time.Second, 35 * time.Second

// apiWriteTracker records when the control plane last accepted a write from this node. Reads prove less, because a peer
// that is partitioned together with the node can still answer them.
type apiWriteTracker struct{ lastWrite atomic.Pointer[time.Time] }

func (t *apiWriteTracker) wroteRecently(slowHeartbeat bool) bool {
	last := t.lastWrite.Load()
	return last != nil && time.Since(*last) < contactTimeout(slowHeartbeat)
}

// viewIsCurrent reports whether the node may trust its cache of Nodes. Writes alone do not prove that, because a starting or
// overloaded peer accepts heartbeats long before it resumes the node feed.
func (t *apiWriteTracker) viewIsCurrent(feedOutage time.Duration, slowHeartbeat bool) bool {
	return t.wroteRecently(slowHeartbeat) && feedOutage < contactTimeout(slowHeartbeat)
}

func contactTimeout(slowHeartbeat bool) time.Duration {
	if slowHeartbeat {
		return slowHeartbeatContactTimeout
	}
	return apiContactTimeout
}

// wrap returns a transport that records successful writes in t.
func (t *apiWriteTracker) wrap(next http.RoundTripper) http.RoundTripper {
	return &writeTrackingTransport{t, next}
}

type writeTrackingTransport struct {
	tracker *apiWriteTracker
	next    http.RoundTripper
}

func (w *writeTrackingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := w.next.RoundTrip(r)
	if err == nil && r.Method != http.MethodGet && resp.StatusCode < 300 {
		now := time.Now()
		w.tracker.lastWrite.Store(&now)
	}
	return resp, err //nolint:wrapcheck // client-go compares errors by value
}

// WrappedRoundTripper lets client-go reach the transport below.
func (w *writeTrackingTransport) WrappedRoundTripper() http.RoundTripper { return w.next }

func announcerStateFile(cfg config.Config) string {
	return filepath.Join(cfg.StateDir, "announced.json")
}

// ResetBalancers removes this host's LoadBalancer IPs and their state.
func ResetBalancers(cfg config.Config) error { return services.Reset(announcerStateFile(cfg)) }

// loadBalancers announces the IPs of Services of type LoadBalancer.
type loadBalancers struct {
	node        *feature.Node
	cidrs       networks.Networks
	dataplane   interface{ Status() []dataplane.Status }
	podNetwork  interface{ Routed() bool }
	startup     *startup
	events      record.EventBroadcaster
	l2Announcer *services.L2Announcer
	bgp         *services.Speaker
}

func (b *loadBalancers) feature() feature.Feature {
	return feature.Of(feature.Task{Name: "LoadBalancer IP announcer", Run: b.runBalancers}, feature.Task{Name: "BGP", Run: b.bgp.Run})
}

// initLoadBalancers creates the L2 announcer and the BGP speaker for Services of type LoadBalancer.
func (d *daemon) initLoadBalancers(reg prometheus.Registerer) error {
	b := &loadBalancers{node: d.node, cidrs: d.networks.Active, dataplane: d.dataplane, podNetwork: d.podNetwork, startup: d.startup,
		events: record.NewBroadcaster()}
	d.loadBalancers = b
	changed := make(chan struct{}, 1)
	d.failureDetector.Notify(func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	cluster := services.Cluster{
		Services: d.serviceInformers.Core().V1().Services(), Slices: d.serviceInformers.Discovery().V1().EndpointSlices(), Nodes: d.node.Informers.Core().V1().Nodes(),
		NodeName: d.node.Name, Logger: d.node.Log, Events: b.events.NewRecorder(scheme.Scheme, v1.EventSource{Component: "loadbalancer", Host: d.node.Name}),
	}
	b.l2Announcer = services.New(services.Config{Cluster: cluster, Alive: d.failureDetector.Alive, Changed: changed, StateFile: announcerStateFile(d.node.Config()),
		Isolated: d.failureDetector.Isolated, Returning: d.failureDetector.Returning, Serves: readyAfterDelay(b.canForward, podStatusDelay),
		Heard: func() bool { return d.api.writes.viewIsCurrent(d.node.Feed.Outage(), d.agent.Patient()) }})
	conf := d.api.client.Config("noded/" + version.Get().GitVersion)
	conf.Wrap(d.api.watches.Wrap)
	custom, err := dynamic.NewForConfig(conf)
	if err != nil {
		return fmt.Errorf("make the API client for BGPPeers: %w", err)
	}
	b.bgp = services.NewSpeaker(services.SpeakerConfig{Cluster: cluster, Client: custom, Serves: b.canForward, HostStops: hostShuttingDown,
		StateFile: filepath.Join(d.node.Config().StateDir, "bgp.json")})
	return reg.Register(b.bgp)
}

// podStatusDelay is how long the Service rules may still have pods from before a reboot, once their status is written.
const podStatusDelay = 5 * time.Second

// readyAfterDelay returns a function that reports true once delay has passed since ready first returned true. The function is
// not safe for concurrent use.
func readyAfterDelay(ready func() bool, delay time.Duration) func() bool {
	var since time.Time
	return func() bool {
		if since.IsZero() && ready() {
			since = time.Now()
		}
		return !since.IsZero() && time.Since(since) >= delay
	}
}

// hostShuttingDown reports whether systemd is shutting the host down.
func hostShuttingDown() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // exits with an error in every state except "running"
	return strings.TrimSpace(string(out)) == "stopping"
}

// canForward reports whether a connection to a Service can reach its pod. Without the routes to the pods, the node would
// answer it with "network unreachable". During its start, the Services may still list its pods from before a reboot.
func (b *loadBalancers) canForward() bool {
	return b.podNetwork.Routed() && b.serviceRulesReady() && !b.startup.inProgress()
}

// serviceRulesReady reports whether the Service rules have been programmed. One programmed Service is enough, because
// the first sync writes all of them.
func (b *loadBalancers) serviceRulesReady() bool {
	return slices.ContainsFunc(b.dataplane.Status(), func(s dataplane.Status) bool { return s.State == dataplane.Done })
}

// runBalancers runs the L2 announcer, its Node reporter, and the event broadcaster that it shares with the BGP speaker,
// until ctx is cancelled.
func (b *loadBalancers) runBalancers(ctx context.Context) error {
	b.events.StartRecordingToSink(&typedcore.EventSinkImpl{Interface: b.node.Kube.CoreV1().Events("")})
	defer b.events.Shutdown()
	bootID, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // if this fails, the Node status has no boot ID either
	reporter := services.NewReporter(services.ReporterConfig{Keeper: b.l2Announcer, Nodes: b.node.Kube.CoreV1().Nodes(),
		BootID: strings.TrimSpace(string(bootID)), Ignore: b.cidrs.All()})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { reporter.Watch(ctx); return nil })
	group.Go(func() error { return reporter.Run(ctx) })
	group.Go(func() error { return b.l2Announcer.Run(ctx) })
	return group.Wait()
}
