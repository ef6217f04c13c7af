package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	readdressnode "github.com/tripod-cluster/tripod/features/readdress/node"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// Connection is the verdict of the network policies on a connection.
type Connection struct {
	Allowed bool     `json:"allowed"`
	Why     []string `json:"why"` // one explanation for each endpoint that this node can evaluate
}

// connectionExplainer evaluates the network policies for one connection.
type connectionExplainer struct {
	agent    *nodeagent.Agent
	networks *networksnode.Manager
	policy   networkPolicyGate
	security security.Settings
}

func (e connectionExplainer) feature() feature.Feature {
	explain := func(_ context.Context, q connectionQuery) (Connection, error) {
		return e.explainConnection(q.From, q.To)
	}
	return feature.Feature{Routes: []hostapi.Handler{hostapi.Handle(connectionRoute, explain)}}
}

// explainConnection implements `noded why connection`. from and to are IP addresses or local pods as NAMESPACE/NAME. to
// is followed by :PORT and optionally /PROTOCOL.
func (e connectionExplainer) explainConnection(from, to string) (c Connection, err error) {
	conn, to, err := cutPort(to)
	if err != nil {
		return c, err
	}
	sources, err := e.resolveEndpoint(from)
	if err != nil {
		return c, err
	}
	targets, err := e.resolveEndpoint(to)
	if err != nil {
		return c, err
	}
	dns := conn.Port == 53 && readdressnode.IsLocalAddress(targets[0])
	more, _ := e.networks.ServiceRanges()
	if !dns && slices.ContainsFunc(append(more, e.networks.Active.Services...), func(p netip.Prefix) bool { return p.Contains(targets[0]) }) {
		return c, fmt.Errorf("%s is a Service IP, but policies apply to the pods behind it: use the address and port of one of them (kubectl get endpointslices)", to)
	}
	st := e.policy.enforcer.Status()
	if e.policy.disabled {
		return c, errors.New(st.Note)
	}
	var tunnelled []string
	kind := "VXLAN"
	if e.security.PodEncryption != "" {
		kind = "WireGuard"
	}
	for i, from := range sources {
		if tunnel, ok := e.policy.enforcer.TunnelSource(from); ok && e.networks.Active.Pods.Contains(targets[0]) {
			sources[i] = tunnel
			tunnelled = append(tunnelled, fmt.Sprintf("the node at %s reaches this node's pods over %s, from its tunnel address %s", from, kind, tunnel))
		}
	}
	c, err = evaluateConnection(conn, sources, targets, readdressnode.IsLocalAddress, e.policy.enforcer.Decide)
	c.Why = append(c.Why, tunnelled...)
	if st.Note != "" || st.Problem != "" {
		c.Why = slices.Insert(c.Why, 0, strings.TrimSpace("network policies: "+st.Note+" "+st.Problem))
	}
	return c, err
}

// evaluateConnection evaluates the policies in each IP family that both endpoints have. The connection is allowed only
// if every family allows it, because a client may pick either.
func evaluateConnection(conn netpolicy.Conn, sources, targets []netip.Addr, isLocal func(netip.Addr) bool, decide func(netpolicy.Conn) *netpolicy.Decision) (Connection, error) {
	c := Connection{Allowed: true}
	var explanations [][]string
	for _, family := range []func(netip.Addr) bool{netip.Addr.Is4, netip.Addr.Is6} {
		from, to := slices.IndexFunc(sources, family), slices.IndexFunc(targets, family)
		if from < 0 || to < 0 {
			continue
		}
		conn.From, conn.To, conn.ToNode = sources[from], targets[to], isLocal(targets[to])
		if isLocal(conn.From) {
			explanations = append(explanations, []string{"a node always reaches its own pods; for a pod on another node, run this command there"})
			continue
		}
		d := decide(conn)
		if d == nil {
			return Connection{}, errors.New("this node has not received the network policies yet: see `noded status`")
		}
		c.Allowed, explanations = c.Allowed && d.Allowed(), append(explanations, d.Explain(conn))
	}
	switch {
	case len(explanations) == 0:
		return Connection{}, fmt.Errorf("%v and %v have no IP family in common: no connection is possible, whatever the policies", sources, targets)
	case len(explanations) == 1 || slices.Equal(explanations[0], explanations[1]):
		c.Why = explanations[0]
	default:
		for i, family := range []string{"IPv4: ", "IPv6: "} {
			for _, line := range explanations[i] {
				c.Why = append(c.Why, family+line)
			}
		}
	}
	return c, nil
}

// cutPort parses HOST:PORT[/PROTOCOL]. It returns the port and protocol in conn.
func cutPort(to string) (conn netpolicy.Conn, host string, err error) {
	conn.Protocol = netpolicy.TCP
	to, proto, hasProtocol := cutProtocol(to)
	if hasProtocol {
		switch strings.ToLower(proto) {
		case "tcp":
		case "udp":
			conn.Protocol = netpolicy.UDP
		case "sctp":
			conn.Protocol = netpolicy.SCTP
		default:
			return conn, "", fmt.Errorf("protocol %q is not known: use tcp, udp or sctp", proto)
		}
	}
	host, port, err := net.SplitHostPort(to)
	if err != nil {
		return conn, "", fmt.Errorf("%q has no port: write POD:PORT, ADDRESS:PORT or [IPV6]:PORT", to)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return conn, "", fmt.Errorf("port %q is not a number from 1 to 65535", port)
	}
	conn.Port = uint16(n)
	return conn, host, nil
}

// cutProtocol cuts /PROTOCOL off. A pod's name has a slash too, but before the port.
func cutProtocol(to string) (rest, proto string, ok bool) {
	rest, proto, ok = strings.CutLast(to, "/")
	if !ok || !strings.Contains(rest, ":") || strings.Contains(proto, ":") {
		return to, "", false
	}
	return rest, proto, true
}

// resolveEndpoint returns the IPs for s, which is an IP address or the name of a local pod.
func (e connectionExplainer) resolveEndpoint(s string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		if a = a.Unmap(); a.Is6() && a.IsLinkLocalUnicast() {
			return nil, fmt.Errorf("%s is a link-local address: while a policy selects any pod on this node, link-local traffic between its pods is blocked", a)
		}
		return []netip.Addr{a}, nil
	}
	if !strings.Contains(s, "/") {
		s = "default/" + s
	}
	namespace, name, _ := strings.Cut(s, "/")
	if p, ok := e.agent.Pods().PodByName(namespace, name); ok {
		return currentPodAddresses(p)
	}
	return nil, fmt.Errorf("this node has no pod %s: for a pod on another node, use its IP address (kubectl get pod -o wide)", s)
}

// currentPodAddresses rejects a finished pod, because its status still shows addresses that it has released.
func currentPodAddresses(p *v1.Pod) (addrs []netip.Addr, err error) {
	if p.Status.Phase == v1.PodSucceeded || p.Status.Phase == v1.PodFailed {
		return nil, fmt.Errorf("pod %s/%s has finished, and another pod may have its address now: name a running pod", p.Namespace, p.Name)
	}
	for _, ip := range p.Status.PodIPs {
		if a, err := netip.ParseAddr(ip.IP); err == nil {
			addrs = append(addrs, a.Unmap())
		}
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("pod %s/%s has no address yet", p.Namespace, p.Name)
	}
	return addrs, nil
}
