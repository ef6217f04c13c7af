package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// maxClockSkew is Ceph's mon_clock_drift_allowed.
	maxClockSkew = 50 * time.Millisecond
	// restartWait is how long a call waits for noded, which restarts to reserve the memory of a new daemon.
	restartWait = 30 * time.Second
)

// host is a node that gets Ceph daemons, with what the preflight check has found.
type host struct {
	cephapi.HostState
	node    *corev1.Node
	address netip.Addr
	// freeMemory is the node's allocatable memory that no pod has requested.
	freeMemory int64
	// The host's clock is ahead of this peer's by between minOffset and maxOffset.
	minOffset, maxOffset time.Duration
	// portIsBlocked means that this peer cannot connect to the host's TestPort.
	portIsBlocked bool
}

func callNode[Request, Response any](ctx context.Context, m *Manager, node *corev1.Node, route hostapi.Route[Request, Response], request Request) (Response, error) {
	for began := time.Now(); ; {
		response, err := hostapi.Call(ctx, m.NodeTarget(node), route, request)
		switch {
		case err == nil:
			return response, nil
		case errors.Is(err, hostapi.ErrUnsupported):
			return response, fmt.Errorf("node %s does not run noded: choose another node", node.Name)
		case !errors.Is(err, hostapi.ErrUnreachable) || time.Since(began) > restartWait || !delay.Sleep(ctx, time.Second):
			return response, fmt.Errorf("node %s: %w", node.Name, err)
		}
	}
}

// findHost returns a host with only its node and its address.
func (m *Manager) findHost(ctx context.Context, name string) (host, error) {
	kube, err := m.API.Client()
	if err != nil {
		return host{}, err
	}
	node, err := kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return host{}, fmt.Errorf("%w: see `kubectl get nodes`", err)
	}
	address, err := netip.ParseAddr(hostclient.ForNode(node).Address)
	if err != nil {
		return host{}, fmt.Errorf("node %s has not reported an IP address: see `controld why node %[1]s`", name)
	}
	return host{node: node, address: address}, nil
}

func (m *Manager) findHosts(ctx context.Context, names []string) ([]host, error) {
	var hosts []host
	for _, name := range names {
		h, err := m.findHost(ctx, name)
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

// inspect collects the facts about a node, and about one of its disks unless device is empty.
func (m *Manager) inspect(ctx context.Context, name, device string) (host, error) {
	h, err := m.findHost(ctx, name)
	if err != nil {
		return h, err
	}
	kube, err := m.API.Client()
	if err != nil {
		return h, err
	}
	pods, err := kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + name + ",status.phase!=Succeeded,status.phase!=Failed"})
	if err != nil {
		return h, err
	}
	h.freeMemory = h.node.Status.Allocatable.Memory().Value()
	for i := range pods.Items {
		requests := resourcehelper.PodRequests(&pods.Items[i], resourcehelper.PodResourcesOptions{})
		h.freeMemory -= requests.Memory().Value()
	}
	sent := time.Now()
	h.HostState, err = callNode(ctx, m, h.node, cephapi.InspectRoute, cephapi.InspectRequest{Device: device, OpenPort: true})
	if err != nil {
		return h, err
	}
	h.minOffset, h.maxOffset = time.Until(h.Answered), h.Received.Sub(sent)
	if h.TestPort != 0 {
		h.portIsBlocked = ceph.Probe(ctx, []netip.AddrPort{netip.AddrPortFrom(h.address, h.TestPort)})[0] == ceph.Unreachable
	}
	return h, nil
}

// problems returns why a host cannot join the Ceph cluster fsid with daemons that need the given memory.
func (h host) problems(fsid string, minRelease int, memory int64) (problems []error) {
	add := func(format string, args ...any) {
		problems = append(problems, fmt.Errorf("node %s %s", h.node.Name, fmt.Sprintf(format, args...)))
	}
	if want := cephapi.HostOf(h.node.Name); cephapi.HostOf(h.Hostname) != want {
		add("has the host name %s, by which Ceph would know it: change the host name to %s", h.Hostname, want)
	}
	if h.FSID != "" && h.FSID != fsid {
		add("belongs to the Ceph cluster %s: use that cluster with `controld storage connect`, or choose another node", h.FSID)
	}
	if h.portIsBlocked {
		add("cannot be reached on TCP port %d: allow the ports %d and %d to %d from all hosts",
			h.TestPort, cephapi.MonitorPort, cephapi.FirstDaemonPort, cephapi.LastDaemonPort)
	}
	switch {
	case h.Release == 0:
		add("cannot install Ceph: add a bundle that was built with `make bundle WITH=ceph`")
	case h.Release < minRelease:
		add("has Ceph %d, but the cluster needs %d or later: upgrade its operating system", h.Release, minRelease)
	}
	if memory > 0 && h.freeMemory < memory {
		add("has %s of memory that no pod has requested, but Ceph's daemons need %s: add memory, or move pods", disks.Bytes(max(h.freeMemory, 0)), disks.Bytes(memory))
	}
	return problems
}

// monitorProblems returns why hosts cannot be the monitors of the Ceph cluster fsid.
func monitorProblems(hosts []host, fsid string, minRelease int) (problems []error) {
	for i, h := range hosts {
		memory := int64(cephapi.MonitorMemory)
		if h.HasMonitor {
			memory = 0
		} else if reason := cmp.Or(h.MonitorPortError, h.MonitorSpaceError); reason != "" {
			problems = append(problems, fmt.Errorf("node %s cannot run a monitor: %s", h.node.Name, reason))
		}
		problems = append(problems, h.problems(fsid, minRelease, memory)...)
		for _, other := range hosts[:i] {
			pair := "nodes " + other.node.Name + " and " + h.node.Name
			if skew := max(h.minOffset-other.maxOffset, other.minOffset-h.maxOffset); skew > maxClockSkew {
				problems = append(problems, fmt.Errorf("the clocks of %s differ by at least %v, but Ceph allows %v: run chrony on both", pair, skew.Round(time.Millisecond), maxClockSkew))
			}
			if h.Release != other.Release && min(h.Release, other.Release) > 0 && !h.HasMonitor && !other.HasMonitor {
				problems = append(problems, fmt.Errorf("%s would get Ceph %d and %d: choose hosts with the same operating system", pair, other.Release, h.Release))
			}
			if cephapi.HostOf(h.node.Name) == cephapi.HostOf(other.node.Name) {
				problems = append(problems, fmt.Errorf("%s have the same short host name: name three different hosts", pair))
			}
			if h.address.Is4() != other.address.Is4() {
				problems = append(problems, fmt.Errorf("%s have addresses of different IP families, but Ceph uses one", pair))
			}
		}
	}
	return problems
}

func preflightError(problems []error) error {
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("the preflight check failed, and nothing was changed:\n%w", errors.Join(problems...))
}
