package noded

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/netpolicy"
)

// Connection is what network policies say of a connection.
type Connection struct {
	Allowed bool     `json:"allowed"`
	Why     []string `json:"why"` // a line for each end that this node has a word for
}

// connection answers `noded why connection`. An end is a pod of this node as NAMESPACE/NAME, or an address; to has
// :PORT and maybe /PROTOCOL behind it.
func (d *daemon) connection(from, to string) (c Connection, err error) {
	conn, to, err := cutPort(to)
	if err != nil {
		return c, err
	}
	sources, err := d.end(from)
	if err != nil {
		return c, err
	}
	targets, err := d.end(to)
	if err != nil {
		return c, err
	}
	dns := conn.Port == 53 && ofThisHost(targets[0])
	more, _ := d.serviceRanges()
	if !dns && slices.ContainsFunc(append(more, d.nets.Services...), func(p netip.Prefix) bool { return p.Contains(targets[0]) }) {
		return c, fmt.Errorf("%s is a Service's address, and policies are about the pods behind it: ask with the address and port of one (kubectl get endpointslices)", to)
	}
	st := d.policy.guard.Status()
	if d.policy.off {
		return c, errors.New(st.Note)
	}
	var tunnelled []string
	for i, from := range sources {
		if tunnel, ok := d.policy.guard.TunnelSource(from); ok && d.nets.Pods.Contains(targets[0]) {
			sources[i] = tunnel
			tunnelled = append(tunnelled, fmt.Sprintf("the node at %s reaches this node's pods over VXLAN, from its tunnel address %s", from, tunnel))
		}
	}
	c, err = judge(conn, sources, targets, ofThisHost, d.policy.guard.Decide)
	c.Why = append(c.Why, tunnelled...)
	if st.Note != "" || st.Problem != "" {
		c.Why = slices.Insert(c.Why, 0, strings.TrimSpace("network policies: "+st.Note+" "+st.Problem))
	}
	return c, err
}

// judge asks for each family that both ends have. The connection is allowed if it is in all of them: a client takes any.
func judge(conn netpolicy.Conn, sources, targets []netip.Addr, own func(netip.Addr) bool, decide func(netpolicy.Conn) *netpolicy.Decision) (Connection, error) {
	c := Connection{Allowed: true}
	var said [][]string
	for _, family := range []func(netip.Addr) bool{netip.Addr.Is4, netip.Addr.Is6} {
		from, to := slices.IndexFunc(sources, family), slices.IndexFunc(targets, family)
		if from < 0 || to < 0 {
			continue
		}
		conn.From, conn.To, conn.ToNode = sources[from], targets[to], own(targets[to])
		if own(conn.From) {
			said = append(said, []string{"a node always reaches its own pods; for another node's pod, ask there"})
			continue
		}
		d := decide(conn)
		if d == nil {
			return Connection{}, errors.New("this node has not heard of network policies yet: see `noded status`")
		}
		c.Allowed, said = c.Allowed && d.Allowed(), append(said, d.Explain(conn))
	}
	switch {
	case len(said) == 0:
		return Connection{}, fmt.Errorf("%v and %v have no IP family in common: no connection is possible, whatever the policies", sources, targets)
	case len(said) == 1 || slices.Equal(said[0], said[1]):
		c.Why = said[0]
	default:
		for i, family := range []string{"IPv4: ", "IPv6: "} {
			for _, line := range said[i] {
				c.Why = append(c.Why, family+line)
			}
		}
	}
	return c, nil
}

func ofThisHost(a netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // without them it is taken for a stranger's
	return slices.ContainsFunc(all, func(has net.Addr) bool {
		n, ok := has.(*net.IPNet)
		return ok && n.IP.Equal(a.AsSlice())
	})
}

// cutPort reads protocol and port, and leaves who has them.
func cutPort(to string) (conn netpolicy.Conn, host string, err error) {
	conn.Protocol = netpolicy.TCP
	to, proto, ported := cutProtocol(to)
	if ported {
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
	i := strings.LastIndex(to, "/")
	if port := strings.LastIndex(to, ":"); port < 0 || i < port {
		return to, "", false
	}
	return to[:i], to[i+1:], true
}

// end is the addresses of a pod of this node, or the address that s is.
func (d *daemon) end(s string) (addrs []netip.Addr, err error) {
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		if a = a.Unmap(); a.Is6() && a.IsLinkLocalUnicast() {
			return nil, fmt.Errorf("%s is an address of a link: while policies are about a pod of this node, its pods reach each other at none", a)
		}
		return []netip.Addr{a}, nil
	}
	if !strings.Contains(s, "/") {
		s = "default/" + s
	}
	for _, p := range d.agent.Pods().AllPods() {
		if p.Namespace+"/"+p.Name != s {
			continue
		}
		for _, ip := range p.Status.PodIPs {
			if a, err := netip.ParseAddr(ip.IP); err == nil {
				addrs = append(addrs, a.Unmap())
			}
		}
		if len(addrs) == 0 {
			return nil, fmt.Errorf("pod %s has no address yet", s)
		}
		return addrs, nil
	}
	return nil, fmt.Errorf("pod %s is not on this node: write its address (kubectl get pod -o wide)", s)
}

func (d *daemon) serveConnection(w http.ResponseWriter, r *http.Request) {
	c, err := d.connection(r.URL.Query().Get("from"), r.URL.Query().Get("to"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(c)
}

// AskConnection asks the noded that runs on this host what decides a connection.
func AskConnection(ctx context.Context, from, to string) (c Connection, err error) {
	resp, err := ask(ctx, "/connection?"+url.Values{"from": {from}, "to": {to}}.Encode())
	if err != nil {
		return c, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return c, err
	}
	if resp.StatusCode != http.StatusOK {
		return c, errors.New(strings.TrimSpace(string(b)))
	}
	return c, json.Unmarshal(b, &c)
}
