package services

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce"
)

const (
	// Every node receives every report, so the delay between reports doubles while they are frequent, as with a
	// flapping link.
	minReportPause = 200 * time.Millisecond
	maxReportPause = 5 * time.Second
	// rescanInterval bounds how long a change without an event goes unnoticed, such as a prefix that a router advertises.
	rescanInterval = time.Minute
	reportTimeout  = 5 * time.Second
	// maxReportItems bounds each list of a report, which shares 256 KiB with the Node's other annotations.
	maxReportItems = 512
)

// localStatus is the L2Announcer's part of the node's report.
type localStatus struct {
	changed trigger

	mu                   sync.Mutex
	announcerStarted     bool // the L2Announcer has started
	serving              bool
	conflictingMACByAddr map[netip.Addr]string // replaced, never changed
}

func (s *localStatus) setServing(serving bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.announcerStarted, s.serving = true, serving
	s.changed.notify()
}

func (s *localStatus) isServing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.serving
}

func (s *localStatus) setConflicts(conflicts map[netip.Addr]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !maps.Equal(s.conflictingMACByAddr, conflicts) {
		s.conflictingMACByAddr = conflicts
		s.changed.notify()
	}
}

// copyToReport copies the status into a report, and returns false if the L2Announcer has not started yet.
func (s *localStatus) copyToReport(r *pool.NodeReport) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Serving, r.Conflicts = s.serving, s.conflictingMACByAddr
	return s.announcerStarted
}

// ReporterConfig configures a Reporter.
type ReporterConfig struct {
	// Keeper is the L2Announcer whose status is reported.
	Keeper *L2Announcer
	Nodes  typedcore.NodeInterface
	BootID string
	// Ignore lists the pod and Service CIDRs. They are omitted from the report, because no pool allocates from them.
	Ignore []netip.Prefix
}

// Reporter keeps the pool.NodeReport on this node's Node up to date. Run and Watch are each called once.
type Reporter struct {
	cfg  ReporterConfig
	wake trigger
	host announce.HostWatcher
}

// NewReporter returns a Reporter. It has no side effects.
func NewReporter(cfg ReporterConfig) *Reporter {
	return &Reporter{cfg: cfg, wake: cfg.Keeper.local.changed}
}

// Watch follows the host's interfaces and addresses until ctx ends.
func (r *Reporter) Watch(ctx context.Context) { r.host.Watch(ctx, r.wake.notify) }

// Run publishes the report until ctx is cancelled. It leaves the report in place, so that a noded restart moves no
// address.
func (r *Reporter) Run(ctx context.Context) error {
	cluster := r.cfg.Keeper.cfg.Cluster
	informer := cluster.Nodes.Informer()
	reg, err := informer.AddEventHandler(r.wake.informerHandler(func(before, after any) bool {
		n, ok := after.(*corev1.Node)
		old, existed := before.(*corev1.Node)
		return ok && n.Name == cluster.NodeName && (!existed || reportChanged(old, n))
	}))
	if err != nil {
		return fmt.Errorf("watch this node's Node: %w", err)
	}
	defer func() { _ = informer.RemoveEventHandler(reg) }()
	rescan := time.NewTicker(rescanInterval)
	defer rescan.Stop()
	pause, failed := minReportPause, false
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		case <-rescan.C:
		}
		sent, err := r.publish(ctx, cluster)
		if err != nil {
			if !failed && ctx.Err() == nil {
				cluster.Logger.Warn("cannot publish which load balancer addresses this node can serve; retrying", "err", err)
			}
			r.wake.notify()
		}
		failed = err != nil
		wait := minReportPause
		if sent || failed {
			if pause = min(2*pause, maxReportPause); time.Since(last) > 2*maxReportPause {
				pause = minReportPause
			}
			wait, last = pause, time.Now()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
	}
}

// publish writes the report if it differs from the Node's annotation, and reports whether it did.
func (r *Reporter) publish(ctx context.Context, cluster Cluster) (sent bool, err error) {
	report := pool.NodeReport{BootID: r.cfg.BootID}
	if !r.cfg.Keeper.local.copyToReport(&report) {
		return false, nil
	}
	host, err := r.host.Read()
	if err != nil {
		return false, err
	}
	r.addHostNetworks(host, &report)
	value, err := json.Marshal(report)
	if err != nil {
		return false, err
	}
	n, err := cluster.Nodes.Lister().Get(cluster.NodeName)
	if err != nil || n.Annotations[pool.NodeReportKey] == string(value) {
		return false, nil //nolint:nilerr // the Node's arrival in the cache wakes Run
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]string{pool.NodeReportKey: string(value)}}})
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if _, err := r.cfg.Nodes.Patch(ctx, cluster.NodeName, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return false, fmt.Errorf("annotate Node %s: %w", cluster.NodeName, err)
	}
	return true, nil
}

// addHostNetworks adds the host's networks and addresses to a report, sorted so that the same host gives the same text.
func (r *Reporter) addHostNetworks(host *announce.Host, report *pool.NodeReport) {
	ignored := func(a netip.Addr) bool {
		return slices.ContainsFunc(r.cfg.Ignore, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	for _, n := range host.Networks {
		if ignored(n.Prefix.Addr()) {
			continue
		}
		if announce.Running(n.Link) {
			report.Networks = append(report.Networks, n.Prefix)
		} else {
			report.Down = append(report.Down, n.Prefix)
		}
		if mac := n.Link.Attrs().HardwareAddr; len(mac) == 6 {
			report.MACs = append(report.MACs, mac.String())
		}
	}
	report.Networks, report.Down = sortedSet(report.Networks, netip.Prefix.Compare), sortedSet(report.Down, netip.Prefix.Compare)
	report.Addresses = sortedSet(slices.DeleteFunc(slices.Clone(host.Addresses), ignored), netip.Addr.Compare)
	report.MACs = sortedSet(report.MACs, strings.Compare)
}

func sortedSet[T comparable](items []T, compare func(a, b T) int) []T {
	slices.SortFunc(items, compare)
	items = slices.Compact(items)
	return items[:min(len(items), maxReportItems)]
}
