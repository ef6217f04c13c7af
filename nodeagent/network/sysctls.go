package network

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/cpus"
	"github.com/tripod-cluster/tripod/internal/host/kerneltables"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
)

// sysctlCheckInterval is how often the sysctls are verified. A reset causes no notification, and without forwarding no pod
// reaches another host.
const sysctlCheckInterval = 2 * time.Second

const bridgeNetfilter = "net.bridge.bridge-nf-call-iptables"

// baseSysctls returns the sysctls that pod routing and Services need, except for IP forwarding.
func baseSysctls(cpus int) []sysctl.Setting {
	entries := min(max(32768*cpus, 131072), 1<<20)
	return []sysctl.Setting{
		// Without it, a Service whose pod is on the client's own bridge answers from the wrong address.
		{Name: bridgeNetfilter, Value: "1", Optional: true},
		// IPv4 clusters need this too, or pods could bypass policies with their link-local addresses.
		{Name: "net.bridge.bridge-nf-call-ip6tables", Value: "1", Optional: true},
		// The conntrack values are kube-proxy's: a half-closed connection may wait an hour for the response, an idle
		// one expires after a day, and the table grows with the CPU count.
		{Name: "net.netfilter.nf_conntrack_tcp_timeout_close_wait", Value: "3600", Default: "60", Optional: true},
		{Name: "net.netfilter.nf_conntrack_tcp_timeout_established", Value: "86400", Default: "432000", Optional: true},
		{Name: "net.netfilter.nf_conntrack_max", Value: strconv.Itoa(entries), AtLeast: true, Optional: true},
		{Name: "net.netfilter.nf_conntrack_buckets", Value: strconv.Itoa(entries / 4), AtLeast: true, Optional: true},
	}
}

// ipv6Conf has a directory for each link; a kernel without IPv6 lacks it.
const ipv6Conf = "/proc/sys/net/ipv6/conf"

func ipv6SysctlName(link, key string) string {
	return "net.ipv6.conf." + strings.ReplaceAll(link, ".", "/") + "." + key
}

// ipv6Sysctls enables IPv6 forwarding. That makes the kernel drop advertised default routes and ignore router
// advertisements unless a link has accept_ra=2, so accept_ra is set first.
func ipv6Sysctls(advertised []string) (out []sysctl.Setting) {
	for _, link := range advertised {
		out = append(out, sysctl.Setting{Name: ipv6SysctlName(link, "accept_ra"), Value: "2", Default: "1", Optional: true})
	}
	return append(out,
		// Older kernels allow only 4,096 cached routes, and each route to a node takes one for every CPU.
		sysctl.Setting{Name: "net.ipv6.route.max_size", Value: "2147483647", AtLeast: true, Optional: true},
		sysctl.Setting{Name: ipv6SysctlName("all", "forwarding"), Value: "1"},
		sysctl.Setting{Name: ipv6SysctlName("lo", "disable_ipv6"), Value: "0"}) // Traffic from the host to itself arrives on lo.
}

// linksAcceptingRA lists the host's links that accept router advertisements, or did so at the previous check.
func linksAcceptingRA(last []string) (links []string) {
	entries, _ := os.ReadDir(ipv6Conf) // Setting the forwarding sysctl reports the error.
	for _, e := range entries {
		link := e.Name()
		if strings.HasPrefix(link, "veth") || slices.Contains([]string{"all", "default", "lo", cniBridge, serviceBridge, dnsBridge, tunnelName, wireGuardName}, link) {
			continue
		}
		is := func(key, value string) bool {
			b, _ := os.ReadFile(filepath.Join(ipv6Conf, link, key)) // The link may have been deleted.
			return strings.TrimSpace(string(b)) == value
		}
		if slices.Contains(last, link) || is("accept_ra", "2") || is("accept_ra", "1") && is("forwarding", "0") {
			links = append(links, link)
		}
	}
	return links
}

// linkIPv6Sysctls enables IPv6 on one of our links, even if the host disables it by default.
func linkIPv6Sysctls(link string) (out []sysctl.Setting) {
	for _, key := range []string{"accept_ra", "accept_redirects", "accept_dad", "disable_ipv6"} {
		out = append(out, sysctl.Setting{Name: ipv6SysctlName(link, key), Value: "0"})
	}
	return out
}

// syncSysctls applies the sysctls and logs those that another program has reset.
func (n *Network) syncSysctls() error {
	if _, err := os.Stat("/proc/sys/" + strings.ReplaceAll(bridgeNetfilter, ".", "/")); err != nil && !n.modprobed {
		n.modprobed = true
		_ = exec.Command("modprobe", "br_netfilter").Run() // The module may be built in or blocked.
	}
	want := append(baseSysctls(cpus.Online()), kerneltables.NeighbourLimits()...)
	if n.has(ipv4) {
		want = append(want, sysctl.Setting{Name: "net.ipv4.ip_forward", Value: "1"})
	}
	if n.has(ipv6) {
		n.advertised = linksAcceptingRA(n.advertised)
		want = append(want, ipv6Sysctls(n.advertised)...)
	}
	reset, err := n.kernel.Enforce(want...)
	if len(reset) > 0 {
		n.log.Warn("sysctls that pods need were changed and have been restored: correct them in the host's configuration, such as /etc/sysctl.d", "were", strings.Join(reset, " "))
	}
	return err
}
