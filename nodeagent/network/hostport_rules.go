package network

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// portMapping is one host port of a sandbox, as the runtime has passed it to the portmap plugin.
type portMapping struct {
	HostPort, ContainerPort uint16
	Protocol                string
	HostIP                  netip.Addr
}

// portMappingsIn omits the host ports that are bound to an address of the other family.
func (s sandbox) portMappingsIn(f family) (mappings []portMapping) {
	for _, raw := range s.CapabilityArgs.PortMappings {
		var m portMapping
		if err := json.Unmarshal(raw, &m); err != nil {
			continue // The plugin has written no rule for it either.
		}
		m.Protocol, m.HostIP = strings.ToLower(m.Protocol), m.HostIP.Unmap()
		if !m.HostIP.IsValid() || familyOf(m.HostIP) == f {
			mappings = append(mappings, m)
		}
	}
	return mappings
}

// podChainRule is what identifies a rule in a sandbox's own chain.
type podChainRule struct {
	protocol, hostPort string
	hostIP             netip.Addr // invalid for all addresses
	fromLocalhost      bool
	target, podAddress string
}

// wantedPodChain returns the rules that the plugin writes for a pod's address. Connections from the pod network and from
// localhost are marked for masquerading, which must precede the DNAT rule.
func wantedPodChain(podIP netip.Addr, mappings []portMapping) (rules []podChainRule) {
	for _, m := range mappings {
		mark := podChainRule{protocol: m.Protocol, hostPort: strconv.Itoa(int(m.HostPort)), target: markChain}
		if !m.HostIP.IsUnspecified() {
			mark.hostIP = m.HostIP
		}
		markLocalhost, dnat := mark, mark
		markLocalhost.fromLocalhost = podIP.Is4() // IPv6 has no such rule.
		dnat.target, dnat.podAddress = "DNAT", netip.AddrPortFrom(podIP, m.ContainerPort).String()
		for _, rule := range []podChainRule{mark, markLocalhost, dnat} {
			if !slices.Contains(rules, rule) {
				rules = append(rules, rule)
			}
		}
	}
	return rules
}

// parsePodChain reads the output of `iptables -S`.
func parsePodChain(listed []string) (rules []podChainRule) {
	for _, line := range listed {
		if !strings.HasPrefix(line, "-A ") {
			continue
		}
		destination, _ := netip.ParsePrefix(optionOf(line, "-d")) // It is absent for all addresses.
		rules = append(rules, podChainRule{
			protocol: optionOf(line, "-p"), hostPort: optionOf(line, "--dport"), hostIP: destination.Addr(),
			fromLocalhost: optionOf(line, "-s") == "127.0.0.1/32",
			target:        optionOf(line, "-j"), podAddress: optionOf(line, "--to-destination"),
		})
	}
	return rules
}

// lacksJump reports whether hostPortChain sends one of the ports not to the pod's chain. There is one rule for each protocol,
// or several if the ports are many.
func lacksJump(rules, chain string, mappings []portMapping) bool {
	lines := strings.Split(rules, "\n")
	return slices.ContainsFunc(mappings, func(m portMapping) bool {
		return !slices.ContainsFunc(lines, func(line string) bool {
			return optionOf(line, "-j") == chain && optionOf(line, "-p") == m.Protocol &&
				slices.Contains(strings.Split(optionOf(line, "--dports"), ","), strconv.Itoa(int(m.HostPort)))
		})
	})
}

// optionOf returns the value of an option in a line of `iptables -S`, or "".
func optionOf(line, option string) string {
	_, rest, _ := strings.Cut(line, " "+option+" ")
	value, _, _ := strings.Cut(rest, " ")
	return value
}
