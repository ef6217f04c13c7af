// Package sitedns defines the cluster's settings for names outside the cluster: upstream servers, stub domains and
// static host entries. `controld dns` changes them, the store keeps them, and the node feed delivers them.
package sitedns

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Settings apply to the DNS server of every node. A server is an IP address with an optional port.
type Settings struct {
	// Upstreams replace the name servers of the hosts.
	Upstreams []string `json:"upstreams,omitempty"`
	// Stubs has the servers of each stub domain. The longest matching domain applies.
	Stubs map[string][]string `json:"stubs,omitempty"`
	// Hosts has the IP addresses of each static name.
	Hosts map[string][]string `json:"hosts,omitempty"`
}

// IsEmpty reports whether nothing is set.
func (s Settings) IsEmpty() bool { return len(s.Upstreams)+len(s.Stubs)+len(s.Hosts) == 0 }

// Commands returns the command lines that add s to a cluster. s must be a result of Normalize, which needs no quoting
// except for the brackets of IPv6 addresses.
func (s Settings) Commands() (commands []string) {
	add := func(prefix string, values []string) {
		words := []string{"controld dns", prefix}
		for _, value := range values {
			if strings.HasPrefix(value, "[") {
				value = "'" + value + "'"
			}
			words = append(words, value)
		}
		commands = append(commands, strings.Join(words, " "))
	}
	if len(s.Upstreams) > 0 {
		add("upstream set", s.Upstreams)
	}
	for _, domain := range slices.Sorted(maps.Keys(s.Stubs)) {
		add("stub set "+domain, s.Stubs[domain])
	}
	for _, name := range slices.Sorted(maps.Keys(s.Hosts)) {
		add("host set "+name, s.Hosts[name])
	}
	return commands
}

// Digest is the same for equal settings.
func (s Settings) Digest() string {
	encoded, _ := json.Marshal(s) // Strings always encode.
	return fmt.Sprintf("%x", sha256.Sum256(encoded))
}
