package network

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/cpus"
	"github.com/tripod-cluster/tripod/internal/sysctl"
)

// settingsEvery is how long a setting that somebody resets may stay so: without forwarding no pod reaches another host,
// and nothing tells of it.
const settingsEvery = 2 * time.Second

const bridgeNetfilter = "net.bridge.bridge-nf-call-iptables"

// settings are what routing between pods, and connections through Services, need of the kernel, but forwarding.
func settings(cpus int) []sysctl.Setting {
	entries := min(max(32768*cpus, 131072), 1<<20)
	return []sysctl.Setting{
		// Without it, a Service whose pod is on the client's own bridge answers from the wrong address.
		{Name: bridgeNetfilter, Value: "1", Optional: true},
		// Also in a cluster of IPv4: pods have link-local addresses, by which they would get past their policies.
		{Name: "net.bridge.bridge-nf-call-ip6tables", Value: "1", Optional: true},
		// Connections are tracked. The values are kube-proxy's: a client that has closed its sending side may wait an
		// hour for the answer, silence ends a connection after a day, and many cores make many connections.
		{Name: "net.netfilter.nf_conntrack_tcp_timeout_close_wait", Value: "3600", Default: "60", Optional: true},
		{Name: "net.netfilter.nf_conntrack_tcp_timeout_established", Value: "86400", Default: "432000", Optional: true},
		{Name: "net.netfilter.nf_conntrack_max", Value: strconv.Itoa(entries), AtLeast: true, Optional: true},
		{Name: "net.netfilter.nf_conntrack_buckets", Value: strconv.Itoa(entries / 4), AtLeast: true, Optional: true},
	}
}

// ipv6Conf has a directory for each link; a kernel without IPv6 lacks it.
const ipv6Conf = "/proc/sys/net/ipv6/conf"

func ofLink(link, key string) string {
	return "net.ipv6.conf." + strings.ReplaceAll(link, ".", "/") + "." + key
}

// ipv6Settings switch forwarding on. With that the kernel forgets the default routes that routers advertised, and hears
// them no more, but on links whose accept_ra is 2: so these come first.
func ipv6Settings(advertised []string) (out []sysctl.Setting) {
	for _, link := range advertised {
		out = append(out, sysctl.Setting{Name: ofLink(link, "accept_ra"), Value: "2", Default: "1", Optional: true})
	}
	return append(out,
		sysctl.Setting{Name: ofLink("all", "forwarding"), Value: "1"},
		sysctl.Setting{Name: ofLink("lo", "disable_ipv6"), Value: "0"}) // what the host sends to itself comes in here
}

// advertisedTo lists the host's links on which the kernel hears routers, or did so at the last look.
func advertisedTo(last []string) (links []string) {
	entries, _ := os.ReadDir(ipv6Conf) // forwarding has the error
	for _, e := range entries {
		link := e.Name()
		if strings.HasPrefix(link, "veth") || slices.Contains([]string{"all", "default", "lo", cniBridge, serviceBridge, dnsBridge, tunnelName}, link) {
			continue
		}
		is := func(key, value string) bool {
			b, _ := os.ReadFile(filepath.Join(ipv6Conf, link, key)) // it went away meanwhile
			return strings.TrimSpace(string(b)) == value
		}
		if slices.Contains(last, link) || is("accept_ra", "2") || is("accept_ra", "1") && is("forwarding", "0") {
			links = append(links, link)
		}
	}
	return links
}

// linkSettings give a link of ours IPv6, also on a host that has it switched off for its own.
func linkSettings(link string) (out []sysctl.Setting) {
	for _, key := range []string{"accept_ra", "accept_redirects", "accept_dad", "disable_ipv6"} {
		out = append(out, sysctl.Setting{Name: ofLink(link, key), Value: "0"})
	}
	return out
}

// keepSettings makes the settings, and says when somebody has reset them.
func (n *Network) keepSettings() error {
	if _, err := os.Stat("/proc/sys/" + strings.ReplaceAll(bridgeNetfilter, ".", "/")); err != nil && !n.modprobed {
		n.modprobed = true
		_ = exec.Command("modprobe", "br_netfilter").Run() // modules may be built in or refused
	}
	want := settings(cpus.Online())
	if n.has(ipv4) {
		want = append(want, sysctl.Setting{Name: "net.ipv4.ip_forward", Value: "1"})
	}
	if n.has(ipv6) {
		n.advertised = advertisedTo(n.advertised)
		want = append(want, ipv6Settings(n.advertised)...)
	}
	reset, err := n.kernel.Keep(want...)
	if len(reset) > 0 {
		n.log.Warn("kernel settings that pods need were changed, and are set again: correct them where this host is configured, such as /etc/sysctl.d", "were", strings.Join(reset, " "))
	}
	return err
}
