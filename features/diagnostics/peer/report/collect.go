package report

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	metricsv1beta1 "k8s.io/metrics/pkg/apis/metrics/v1beta1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	collectTimeout         = 30 * time.Second
	maxNodeWarningsPerCode = 10
	maxWarningsPerNode     = 50
)

// TimelineRoute returns a peer's history to another peer.
var TimelineRoute = hostapi.Define[hostapi.None, timeline.History](hostapi.Spec{
	Path: "/tripod/v1/timeline", Listener: hostapi.PeerAPI, Caller: hostapi.Peers, MaxResponseBytes: 64 << 20,
})

// Collector gathers the parts of a report that other hosts have.
type Collector struct {
	Hosts  hostclient.Hosts
	Target hostclient.TargetFunc
	// LocalHistory returns this peer's timeline.
	LocalHistory func() timeline.History
	// Kube is nil while the API server is not running. Pods are then unknown too.
	Kube kubernetes.Interface
	Pods []*podtable.Row
}

// Complete adds the nodes, their usage and warnings, and the peers' timelines to in. It lists what it cannot get within
// 30 seconds in in.Gaps.
func (c Collector) Complete(ctx context.Context, in *Input) {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	for _, host := range c.Hosts.Nodes {
		in.Nodes = append(in.Nodes, host.Node)
	}
	// The steps write different fields of in.
	var gaps [3][]string
	var wg sync.WaitGroup
	wg.Go(func() { gaps[0] = c.addHistories(ctx, in) })
	wg.Go(func() { gaps[1] = c.addNodeWarnings(ctx, in) })
	wg.Go(func() { gaps[2] = c.addUsage(ctx, in) })
	wg.Wait()
	in.Gaps = append(in.Gaps, slices.Concat(gaps[:]...)...)
}

func (c Collector) addHistories(ctx context.Context, in *Input) (gaps []string) {
	in.Histories = map[string]timeline.History{in.Status.Name: c.LocalHistory()}
	others := slices.DeleteFunc(slices.Clone(c.Hosts.Peers), func(h hostclient.Host) bool { return h.Self })
	for _, result := range getAll(ctx, c.Target, others, TimelineRoute) {
		if result.Err != nil {
			gaps = append(gaps, fmt.Sprintf("The charts of peer %s, and the changes made through it, are missing: %v", result.Host.Name, result.Err))
		} else {
			in.Histories[result.Host.Name] = result.Value
		}
	}
	return gaps
}

func (c Collector) addNodeWarnings(ctx context.Context, in *Input) (gaps []string) {
	// Nodes that are known to be down would use up the time for the others.
	running := slices.DeleteFunc(slices.Clone(c.Hosts.Nodes), func(h hostclient.Host) bool {
		state, _ := nodeState(h.Node)
		return state != stateReady && state != stateNotReady
	})
	type occurrence struct {
		code health.Code
		host string
	}
	knownToPeer := map[occurrence]bool{}
	for _, w := range in.Warnings {
		knownToPeer[occurrence{w.Code, w.Host}] = true
	}
	var failures []string
	for _, result := range getAll(ctx, c.Target, running, hostdiagnostics.WarningsRoute) {
		if result.Err != nil {
			failures = append(failures, fmt.Sprintf("%s: %v", result.Host.Name, result.Err))
			continue
		}
		warnings := health.Limit(result.Value, maxNodeWarningsPerCode)
		for _, w := range warnings[:min(len(warnings), maxWarningsPerNode)] {
			if !knownToPeer[occurrence{w.Code, w.Host}] {
				w.Host = result.Host.Name // A node can report only about itself.
				in.Warnings = append(in.Warnings, w)
			}
		}
	}
	if len(failures) > 0 {
		return []string{fmt.Sprintf("The warnings of noded are missing for %d of %d nodes, starting with %s", len(failures), len(c.Hosts.Nodes), failures[0])}
	}
	return nil
}

func (c Collector) addUsage(ctx context.Context, in *Input) (gaps []string) {
	if len(c.Hosts.Nodes) == 0 {
		return nil
	}
	if c.Kube == nil {
		return []string{"The nodes' usage is missing, because this peer's API server is not running."}
	}
	in.PodCounts = map[string]int{}
	for _, pod := range c.Pods {
		if !pod.Terminal() {
			in.PodCounts[pod.NodeName]++
		}
	}
	var list metricsv1beta1.NodeMetricsList
	body, err := c.Kube.CoreV1().RESTClient().Get().AbsPath("/apis/metrics.k8s.io/v1beta1/nodes").SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(body, &list)
	}
	if err != nil {
		return []string{fmt.Sprintf("The nodes' CPU and memory usage is missing: %v", err)}
	}
	in.Usage = map[string]corev1.ResourceList{}
	for _, node := range list.Items {
		in.Usage[node.Name] = node.Usage
	}
	return nil
}

func getAll[T any](ctx context.Context, target hostclient.TargetFunc, hosts []hostclient.Host, route hostapi.Route[hostapi.None, T]) []hostclient.Result[T] {
	return hostclient.FanOut(ctx, hosts, hostclient.Limits{}, func(ctx context.Context, host hostclient.Host) (T, error) {
		return hostapi.Call(ctx, target(host), route, hostapi.None{})
	})
}
