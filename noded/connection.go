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
	conn := netpolicy.Conn{Protocol: netpolicy.TCP}
	to, proto, ported := cutProtocol(to)
	if ported {
		switch strings.ToLower(proto) {
		case "tcp":
		case "udp":
			conn.Protocol = netpolicy.UDP
		case "sctp":
			conn.Protocol = netpolicy.SCTP
		default:
			return c, fmt.Errorf("protocol %q is not known: use tcp, udp or sctp", proto)
		}
	}
	host, port, err := net.SplitHostPort(to)
	if err != nil {
		return c, fmt.Errorf("%q has no port: write POD:PORT or ADDRESS:PORT", to)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return c, fmt.Errorf("port %q is not a number from 1 to 65535", port)
	}
	conn.Port = uint16(n)
	if conn.From, err = d.end(from); err != nil {
		return c, err
	}
	if conn.To, err = d.end(host); err != nil {
		return c, err
	}
	if d.nets.Services.Contains(conn.To) {
		return c, fmt.Errorf("%s is a Service's address, and policies are about the pods behind it: ask with the address and port of one (kubectl get endpointslices)", conn.To)
	}
	if st := d.policy.guard.Status(); st.Note != "" || st.Problem != "" {
		c.Why = append(c.Why, strings.TrimSpace("network policies: "+st.Note+" "+st.Problem))
	}
	if conn.From == d.ip || conn.To == d.ip {
		c.Allowed, c.Why = true, append(c.Why, "a node and its own pods always reach each other")
		return c, nil
	}
	v := d.policy.guard.Decide(conn)
	if v == nil {
		return c, errors.New("this node has not heard of network policies yet: see `noded status`")
	}
	c.Allowed = v.Allowed()
	for _, e := range []struct {
		direction string
		at        netip.Addr
		netpolicy.Verdict
	}{{"egress", conn.From, v.Egress}, {"ingress", conn.To, v.Ingress}} {
		c.Why = append(c.Why, explain(e.direction, e.at, e.Verdict))
	}
	return c, nil
}

// cutProtocol cuts /PROTOCOL off. A pod's name has a slash too, but before the port.
func cutProtocol(to string) (rest, proto string, ok bool) {
	i := strings.LastIndex(to, "/")
	if i < 0 || i < strings.LastIndex(to, ":") {
		return to, "", false
	}
	return to[:i], to[i+1:], true
}

func explain(direction string, at netip.Addr, v netpolicy.Verdict) string {
	switch {
	case v.Pod == "":
		return fmt.Sprintf("%s of %s: not this node's to say; if it is another node's pod, ask there too", direction, at)
	case len(v.Isolated) == 0:
		return fmt.Sprintf("%s of %s: allowed, no policy isolates it", direction, v.Pod)
	case v.Policy != "":
		return fmt.Sprintf("%s of %s: allowed by NetworkPolicy %s, %s rule %d", direction, v.Pod, v.Policy, direction, v.Rule)
	}
	return fmt.Sprintf("%s of %s: forbidden, it is isolated by NetworkPolicy %s, and no rule allows this", direction, v.Pod, strings.Join(v.Isolated, ", "))
}

// end is the address of a pod of this node, or the address that s is.
func (d *daemon) end(s string) (netip.Addr, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return a.Unmap(), nil
	}
	if !strings.Contains(s, "/") {
		s = "default/" + s
	}
	for _, p := range d.agent.Pods().AllPods() {
		if p.Namespace+"/"+p.Name != s {
			continue
		}
		if p.Spec.HostNetwork {
			return d.ip, nil
		}
		if a, err := netip.ParseAddr(p.Status.PodIP); err == nil {
			return a.Unmap(), nil
		}
		return netip.Addr{}, fmt.Errorf("pod %s has no address yet", s)
	}
	return netip.Addr{}, fmt.Errorf("pod %s is not on this node: write its address (kubectl get pod -o wide)", s)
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
