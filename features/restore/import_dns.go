package restore

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/sitedns"
)

// DNSSettings is what the old cluster's DNS configuration becomes.
type DNSSettings struct {
	// Commands are `controld dns` command lines. The import does not run them, because they affect all pods.
	Commands []string `json:"commands"`
	// Unsupported has the directives that the commands do not cover.
	Unsupported []string `json:"unsupported"`
}

// operationalPlugins do not change which names resolve.
var operationalPlugins = []string{"errors", "health", "ready", "prometheus", "cache", "loop", "reload", "loadbalance", "log", "debug", "bufsize", "bind"}

// directive is a line of a Corefile with its block.
type directive struct {
	words []string
	block []*directive
}

// describe returns the directive's line, with the option that keeps a forward from being converted.
func (d *directive) describe() string {
	words := d.words
	for _, option := range d.block {
		if option.words[0] == "except" {
			words = slices.Concat(words, []string{"{"}, option.words, []string{"}"})
		}
	}
	return strings.Join(words, " ")
}

func parseCorefile(source string) []*directive {
	open := []*directive{{}}
	var current *directive
	for line := range strings.Lines(source) {
		line, _, _ = strings.Cut(line, "#")
		for word := range strings.FieldsSeq(line) {
			switch parent := open[len(open)-1]; {
			case word == "}" && len(open) > 1:
				open, current = open[:len(open)-1], nil
			case current == nil:
				current = &directive{words: []string{word}}
				parent.block = append(parent.block, current)
			case word == "{":
				open, current = append(open, current), nil
			default:
				current.words = append(current.words, word)
			}
		}
		if !strings.HasSuffix(strings.TrimSpace(line), ",") {
			current = nil
		}
	}
	return open[0].block
}

type dnsConverter struct {
	// files has the content of the ConfigMaps by the paths at which kubeadm and k3s mount them.
	files       map[string]string
	settings    sitedns.Settings
	unsupported []string
	// ownServers are the forwarding targets that stand for the old cluster's DNS.
	ownServers []string
}

// convertDNS converts the configuration of CoreDNS, and then that of NodeLocal DNS, which answers pods first.
func (old oldCluster) convertDNS(components *builtInObjects) DNSSettings {
	c := &dnsConverter{
		files: map[string]string{}, unsupported: []string{}, ownServers: []string{"__PILLAR__CLUSTER__DNS__", "__PILLAR__UPSTREAM__SERVERS__"},
		settings: sitedns.Settings{Stubs: map[string][]string{}, Hosts: map[string][]string{}},
	}
	for name, directory := range map[string]string{"coredns": "/etc/coredns/", "coredns-custom": "/etc/coredns/custom/"} {
		if o := old.get(metav1.NamespaceSystem, kindConfigMap, name); o != nil {
			for key := range section(o, "data") {
				c.files[directory+key] = text(o, "data", key)
			}
		}
	}
	for _, service := range old.ofKind(kindService) {
		if components.replacement[service] == clusterDNS {
			c.ownServers = append(c.ownServers, clusterIPs(service)...)
		}
	}
	c.convertCorefile(c.files["/etc/coredns/Corefile"])
	for _, o := range old.ofKind(kindConfigMap) {
		if components.replacement[o] == clusterDNS && o != old.get(metav1.NamespaceSystem, kindConfigMap, "coredns") {
			c.convertCorefile(text(o, "data", "Corefile"))
			c.convertKubeDNS(o)
		}
	}
	return DNSSettings{Commands: append([]string{}, c.settings.Commands()...), Unsupported: c.unsupported}
}

func (c *dnsConverter) convertCorefile(corefile string) {
	for _, server := range c.expandImports(parseCorefile(corefile)) {
		if len(server.block) == 0 || strings.HasPrefix(server.words[0], "(") {
			c.unsupported = append(c.unsupported, strings.Join(server.words, " "))
			continue
		}
		for _, zone := range server.words {
			for _, d := range c.expandImports(server.block) {
				if !c.convert(zoneName(zone), d) {
					c.unsupported = append(c.unsupported, fmt.Sprintf("%s (zone %s)", d.describe(), zoneName(zone)))
				}
			}
		}
	}
}

// convertKubeDNS converts the settings in the format of kube-dns, which NodeLocal DNS reads too.
func (c *dnsConverter) convertKubeDNS(o *object) {
	var stubs map[string][]string
	if value := text(o, "data", "stubDomains"); value != "" {
		if json.Unmarshal([]byte(value), &stubs) != nil || !c.add(sitedns.Settings{Stubs: stubs}) {
			c.unsupported = append(c.unsupported, "stubDomains "+value)
		}
	}
	var upstreams []string
	if value := text(o, "data", "upstreamNameservers"); value != "" {
		if json.Unmarshal([]byte(value), &upstreams) != nil || !c.add(sitedns.Settings{Upstreams: upstreams}) {
			c.unsupported = append(c.unsupported, "upstreamNameservers "+value)
		}
	}
}

// isTripod reports whether the old cluster is a Tripod, whose DNS settings are not objects of the Kubernetes API.
func (old oldCluster) isTripod() bool {
	return old.get("", kindClusterRole, "tripod:peer-bootstrapper") != nil
}

// addTripodSettings takes the result of reading the settings of an old Tripod cluster.
func (d *DNSSettings) addTripodSettings(settings sitedns.Settings, err error) {
	if err == nil {
		settings, err = settings.Normalize()
	}
	if err != nil {
		d.Unsupported = append(d.Unsupported,
			fmt.Sprintf("all that `controld dns` shows on a peer of the old cluster, because reading them failed: %v", err))
		return
	}
	d.Commands = append(d.Commands, settings.Commands()...)
}

// expandImports resolves the imports with which k3s reads the ConfigMap coredns-custom.
func (c *dnsConverter) expandImports(directives []*directive) (expanded []*directive) {
	const directory = "/etc/coredns/custom/"
	for _, d := range directives {
		suffix, isImport := strings.CutPrefix(strings.Join(d.words, " "), "import "+directory+"*")
		if !isImport {
			expanded = append(expanded, d)
			continue
		}
		for _, path := range slices.Sorted(maps.Keys(c.files)) {
			if strings.HasPrefix(path, directory) && strings.HasSuffix(path, suffix) {
				expanded = append(expanded, parseCorefile(c.files[path])...)
			}
		}
	}
	return expanded
}

// zoneName removes the default scheme and port, and turns an IPv4 network into its reverse zone.
func zoneName(key string) string {
	zone := strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(key, "dns://"), ","), ":53")
	if network, err := netip.ParsePrefix(zone); err == nil && network.Addr().Is4() && network.Bits()%8 == 0 {
		zone = "in-addr.arpa"
		for _, octet := range network.Addr().AsSlice()[:network.Bits()/8] {
			zone = fmt.Sprintf("%d.%s", octet, zone)
		}
	}
	return zone
}

// convert reports whether the settings now cover the whole directive.
func (c *dnsConverter) convert(zone string, d *directive) bool {
	switch plugin, args := d.words[0], d.words[1:]; {
	case plugin == "kubernetes":
		return !slices.ContainsFunc(args, func(domain string) bool {
			return !slices.Contains([]string{"cluster.local", "in-addr.arpa", "ip6.arpa"}, strings.TrimSuffix(domain, "."))
		})
	case plugin == "forward" && len(args) > 1:
		if args[0] != "." {
			zone = zoneName(args[0])
		}
		if slices.ContainsFunc(d.block, func(option *directive) bool { return option.words[0] == "except" }) {
			return false
		}
		var servers []string
		for _, server := range args[1:] {
			servers = append(servers, strings.TrimPrefix(server, "dns://"))
		}
		if !slices.ContainsFunc(servers, func(server string) bool { return !slices.Contains(c.ownServers, strings.TrimSuffix(server, ":53")) }) {
			return true
		}
		if zone != "." {
			return c.add(sitedns.Settings{Stubs: map[string][]string{zone: servers}})
		}
		return slices.Equal(servers, []string{"/etc/resolv.conf"}) || c.add(sitedns.Settings{Upstreams: servers})
	case plugin == "hosts":
		file, complete := "", true
		if len(args) > 0 {
			file, complete = c.files[args[0]]
		}
		for _, entry := range slices.Concat(parseCorefile(file), d.block) {
			for _, name := range entry.words[1:] {
				if !slices.Contains([]string{"ttl", "reload", "fallthrough"}, entry.words[0]) {
					complete = c.add(sitedns.Settings{Hosts: map[string][]string{name: entry.words[:1]}}) && complete
				}
			}
		}
		return complete
	default:
		return slices.Contains(operationalPlugins, plugin)
	}
}

// add merges settings if `controld dns` accepts their syntax.
func (c *dnsConverter) add(more sitedns.Settings) bool {
	more, err := more.Normalize()
	if err != nil {
		return false
	}
	if len(more.Upstreams) > 0 {
		c.settings.Upstreams = more.Upstreams
	}
	maps.Copy(c.settings.Stubs, more.Stubs)
	for name, addresses := range more.Hosts {
		c.settings.Hosts[name] = slices.Compact(append(c.settings.Hosts[name], addresses...))
	}
	return true
}
