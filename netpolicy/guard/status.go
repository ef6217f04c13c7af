package guard

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"
)

const (
	silence   = time.Minute // of the cluster, before it is a problem
	warnEvery = time.Hour   // as long as the cluster keeps events
)

// Status is how the policies of this node are.
type Status struct {
	Pods     int    `json:"pods"`           // that policies are about
	Policies int    `json:"policies"`       // that are about them
	Note     string `json:"note,omitempty"` // what an operator should know, and is no fault of the node
	Problem  string `json:"problem,omitempty"`
}

// Status looks at what is in force.
func (g *Guard) Status() Status {
	if g.cfg.Off {
		return Status{Note: "noded enforces no network policies: network.policies is none in noded.yaml"}
	}
	var s Status
	var four, six bool // the families of guarded pods
	g.mu.Lock()
	if st := g.current(); st != nil {
		for _, p := range st.Pods {
			if p.Guarded() {
				s.Pods++
				four = four || slices.ContainsFunc(p.Addrs, netip.Addr.Is4)
				six = six || slices.ContainsFunc(p.Addrs, netip.Addr.Is6)
			}
		}
		s.Policies = len(st.Policies)
	}
	err, deaf, since, older, denied := g.err, g.deaf, g.since, g.older, g.denied
	g.mu.Unlock()
	left := g.cfg.Leave()
	switch {
	case left != "":
		if s.Pods > 0 {
			s.Note = "noded leaves network policies to who makes the pods' network (" + left + "): see whether that enforces them"
		}
	case err != nil:
		s.Problem = "network policies are not in force: " + err.Error()
	case four && !bridged("iptables"):
		s.Problem = "network policies do not hold between pods of this node: the kernel does not show bridged packets to its rules: `modprobe br_netfilter`"
	case six && !bridged("ip6tables"):
		s.Problem = "network policies do not hold for IPv6 between pods of this node: `modprobe br_netfilter; sysctl net.bridge.bridge-nf-call-ip6tables=1`"
	case denied:
		s.Problem = "this node may not read network policies, so changes to them are not enforced and new pods may have to wait: " + deaf.Error()
	case older:
		s.Note = "new network policies are not heard of, nor enforced: the API's peer is of an older release: upgrade controld"
	case deaf != nil && s.Pods > 0 && time.Since(since) > silence:
		s.Problem = "network policies stay as they were: " + deaf.Error()
	case s.Pods > 0 && g.cfg.Bridge != "" && !bridged("ip6tables"):
		s.Note = "network policies do not hold for the IPv6 addresses that pods of this node have on their link: `sysctl net.bridge.bridge-nf-call-ip6tables=1`"
	}
	return s
}

// warn tells what lasts from one look to the next, and again as long as it does.
func (g *Guard) warn() {
	g.mu.Lock()
	none := g.told == nil || !g.told.Any
	g.mu.Unlock()
	was := g.flaw
	if g.flaw = ""; !none {
		if s := g.Status(); s.Pods > 0 {
			g.flaw = s.Problem + s.Note
		}
	}
	if g.flaw == "" || g.flaw != was || g.flaw == g.warned && time.Since(g.warnAt) < warnEvery {
		return
	}
	g.warned, g.warnAt = g.flaw, time.Now()
	g.cfg.Warn(g.flaw)
}

// bridged says whether packets within a bridge are shown to the rules of a family: of iptables or ip6tables, as the
// kernel's setting calls them.
func bridged(family string) bool {
	b, err := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-" + family)
	return err == nil && strings.TrimSpace(string(b)) == "1"
}
