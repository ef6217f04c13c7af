// Package diagnosis coordinates a run of `controld doctor` from one peer.
//
// A run has two stages. First, every daemon inspects its own host. Then a bounded sample of the nodes that have
// responded runs the active probes. Findings that need the view of several hosts, such as a wrong clock or an MTU
// mismatch, are derived here by pure functions. A run stores nothing and needs no quorum.
package diagnosis

import (
	"context"
	"fmt"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	hostTimeout        = 20 * time.Second
	inspectionTimeout  = 2 * time.Minute
	inspectConcurrency = 256
)

// Coordinator holds the dependencies of a run.
type Coordinator struct {
	Hosts  func(context.Context) (hostclient.Hosts, error)
	Target hostclient.TargetFunc
	// InspectSelf inspects this peer, which may have no API port without a quorum.
	InspectSelf func(context.Context) doctor.Inspection
	// API is nil if this peer's API server has not started.
	API       *API
	Catalog   func() (*supply.Catalog, error)
	HasQuorum func(context.Context) bool
}

// inspection is a daemon's response, with the local times of the request.
type inspection struct {
	doctor.Inspection
	sent, received time.Time
	// connected is set if the TCP handshake succeeded, which a host with a hung daemon still completes.
	connected bool
}

type inspectedHost = hostclient.Result[inspection]

// Run checks the cluster. It fails only if the options are invalid or ctx ends.
func (c Coordinator) Run(ctx context.Context, options doctor.Options) (doctor.Report, error) {
	var results []health.Result
	hosts, err := c.Hosts(ctx)
	if err != nil {
		results = append(results, health.CheckHosts.Found(health.Newf(health.DoctorIncomplete, "", "not all nodes are known: %v", err)))
	} else { // These checks need all nodes, since an unknown node would look like a deleted one.
		if err := validateOptions(options, hosts.Nodes); err != nil {
			return doctor.Report{}, err
		}
		results = append(results, c.API.checkVolumeNodes(ctx, hosts.Nodes)...)
	}
	targets := slices.Clone(hosts.Peers)
	for _, node := range hosts.Nodes {
		if machine.OffOnPurpose(node.Node) {
			results = append(results, skipOn(node.Name, "the node is switched off", health.CheckHosts)...)
		} else {
			targets = append(targets, node)
		}
	}
	inspected := c.inspect(ctx, targets)
	responded := slices.DeleteFunc(slices.Clone(inspected), func(h inspectedHost) bool { return h.Err != nil })
	for _, h := range responded {
		results = append(results, h.Value.Results...)
	}
	hasQuorum := c.HasQuorum(ctx)
	results = slices.DeleteFunc(results, func(r health.Result) bool {
		// A host that is cut off sees no quorum. It reports its own problem too, and the advice to recover would do harm.
		return hasQuorum && r.Warning != nil && r.Warning.Code == health.QuorumLost
	})
	results = slices.Concat(results, checkResponses(inspected), checkClocks(responded), c.API.checkWorkloads(),
		checkVirtualIP(responded, len(hosts.Peers), hasQuorum), c.probe(ctx, responded, len(hosts.Peers), hasQuorum, options))
	report := doctor.Summarize(results)
	report.Peers, report.Nodes = len(hosts.Peers), len(hosts.Nodes)
	return report, ctx.Err()
}

func validateOptions(options doctor.Options, nodes []hostclient.Host) error {
	if len(options.Nodes) > doctor.MaxProbedNodes {
		return fmt.Errorf("--node names %d nodes, but one run probes at most %d", len(options.Nodes), doctor.MaxProbedNodes)
	}
	for _, name := range options.Nodes {
		if !slices.ContainsFunc(nodes, func(node hostclient.Host) bool { return node.Name == name }) {
			return fmt.Errorf("there is no node %q: `controld status` lists the nodes", name)
		}
	}
	return nil
}

func (c Coordinator) inspect(ctx context.Context, hosts []hostclient.Host) []inspectedHost {
	stage, cancel := context.WithTimeout(ctx, inspectionTimeout)
	defer cancel()
	limits := hostclient.Limits{Concurrency: inspectConcurrency, Timeout: hostTimeout}
	return hostclient.FanOut(ctx, hosts, limits, func(ctx context.Context, host hostclient.Host) (i inspection, err error) {
		var connected atomic.Bool
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{ConnectDone: func(_, _ string, err error) { connected.Store(err == nil) }})
		i.sent = time.Now()
		switch {
		case stage.Err() != nil:
			err = errTimeLimit
		case host.Self:
			connected.Store(true)
			i.Inspection, err = c.inspectSelf(ctx)
		case host.Role == hostclient.RolePeer:
			i.Inspection, err = hostapi.Call(ctx, c.Target(host), doctor.InspectPeerRoute, hostapi.None{})
		default:
			i.Inspection, err = inspectNode(ctx, c.Target(host))
		}
		i.received, i.connected, i.Results = time.Now(), connected.Load(), acceptResults(host, i.Results)
		return i, err
	})
}

// inspectSelf returns when ctx ends, because the status checks read files, which blocks while a file system hangs.
func (c Coordinator) inspectSelf(ctx context.Context) (doctor.Inspection, error) {
	done := make(chan doctor.Inspection, 1)
	go func() { done <- c.InspectSelf(ctx) }()
	select {
	case result := <-done:
		return result, nil
	case <-ctx.Done():
		return doctor.Inspection{}, ctx.Err()
	}
}
