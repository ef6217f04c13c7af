package guard

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"
)

const (
	feedOutageGrace = time.Minute // how long the feed may be down before Status reports it
	warnInterval    = time.Hour   // matches the retention time of events
)

// Status describes policy enforcement on this node.
type Status struct {
	Pods     int    `json:"pods"`           // number of pods that a policy selects
	Policies int    `json:"policies"`       // number of policies that select those pods
	Note     string `json:"note,omitempty"` // information for the operator that is not a node problem
	Problem  string `json:"problem,omitempty"`
}

// Status returns the current state of enforcement.
func (g *Guard) Status() Status {
	if g.cfg.Off {
		return Status{Note: "noded enforces no network policies: network.policies is none in noded.yaml"}
	}
	var s Status
	var hasIPv4, hasIPv6 bool // the IP families of the pods that a policy selects
	g.mu.Lock()
	if st := g.stateToEnforce(); st != nil {
		for _, p := range st.Pods {
			if p.Guarded() {
				s.Pods++
				hasIPv4 = hasIPv4 || slices.ContainsFunc(p.Addrs, netip.Addr.Is4)
				hasIPv6 = hasIPv6 || slices.ContainsFunc(p.Addrs, netip.Addr.Is6)
			}
		}
		s.Policies = len(st.Policies)
	}
	err, feedErr, since, denied := g.applyErr, g.feedErr, g.feedErrSince, g.feedAccessDenied
	g.mu.Unlock()
	otherCNI := g.cfg.Leave()
	switch {
	case otherCNI != "":
		if s.Pods > 0 {
			s.Note = "noded leaves network policies to the third-party CNI (" + otherCNI + "): check that it enforces them"
		}
	case err != nil:
		s.Problem = "network policies are not enforced: " + err.Error()
	case hasIPv4 && !bridgeNetfilterEnabled("iptables"):
		s.Problem = "network policies are not enforced between pods of this node, because bridged packets bypass netfilter: run `modprobe br_netfilter`"
	case hasIPv6 && !bridgeNetfilterEnabled("ip6tables"):
		s.Problem = "network policies are not enforced for IPv6 between pods of this node: run `modprobe br_netfilter; sysctl net.bridge.bridge-nf-call-ip6tables=1`"
	case denied:
		s.Problem = "this node may not read network policies, so changes to them are not enforced and new pods may have to wait: " + feedErr.Error()
	case feedErr != nil && s.Pods > 0 && time.Since(since) > feedOutageGrace:
		s.Problem = "network policy updates are not arriving, so the last known policies apply: " + feedErr.Error()
	case s.Pods > 0 && g.cfg.Bridge != "" && !bridgeNetfilterEnabled("ip6tables"):
		s.Note = "network policies are not enforced for the link-local IPv6 addresses of this node's pods: run `sysctl net.bridge.bridge-nf-call-ip6tables=1`"
	}
	return s
}

// warnIfProblemPersists calls Config.Warn for a problem that two consecutive checks found, and repeats it every warnInterval.
func (g *Guard) warnIfProblemPersists() {
	g.mu.Lock()
	none := g.state == nil || !g.state.Any
	g.mu.Unlock()
	was := g.lastProblem
	if g.lastProblem = ""; !none {
		if s := g.Status(); s.Pods > 0 {
			g.lastProblem = s.Problem + s.Note
		}
	}
	if g.lastProblem == "" || g.lastProblem != was || g.lastProblem == g.lastWarning && time.Since(g.warnedAt) < warnInterval {
		return
	}
	g.lastWarning, g.warnedAt = g.lastProblem, time.Now()
	g.cfg.Warn(g.lastProblem)
}

// bridgeNetfilterEnabled reports whether bridged packets pass through netfilter. family is "iptables" or "ip6tables",
// as in the sysctl's name.
func bridgeNetfilterEnabled(family string) bool {
	b, err := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-" + family)
	return err == nil && strings.TrimSpace(string(b)) == "1"
}
