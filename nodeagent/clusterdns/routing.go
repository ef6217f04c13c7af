package clusterdns

import (
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/internal/host/resolvconf"
)

// hostConfigTTL is how long the host's resolver configuration is used before it is read again.
const hostConfigTTL = time.Second

// router keeps the routingTable in line with the cluster's settings and the host's resolver configuration.
type router struct {
	hostFiles resolvconf.Files
	own       netip.Addr

	mu       sync.Mutex
	settings sitedns.Settings
	host     resolvconf.Config
	hostRead time.Time
	table    *routingTable
}

func (r *router) configure(settings sitedns.Settings) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if settings.Digest() != r.settings.Digest() {
		r.settings, r.table = settings, nil
	}
}

func (r *router) current() *routingTable {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.hostRead) >= hostConfigTTL {
		r.hostRead = time.Now()
		// After a read error, the last configuration stays in use.
		if host, err := r.hostFiles.Read(); err == nil && !reflect.DeepEqual(host, r.host) {
			r.host, r.table = host, nil
		}
	}
	if r.table == nil {
		r.table = newRoutingTable(r.settings, r.host, r.own)
	}
	return r.table
}

// routingTable says who answers each name outside the cluster. A change replaces the table together with its cache, so
// a late response of a former server is never served. All names are in lower case, and end with a dot.
type routingTable struct {
	hosts    staticHosts
	groups   []*serverGroup
	byDomain map[string]*serverGroup
	searches []string
	cache    cache
}

func newRoutingTable(settings sitedns.Settings, host resolvconf.Config, own netip.Addr) *routingTable {
	t := &routingTable{hosts: newStaticHosts(settings.Hosts), byDomain: map[string]*serverGroup{}}
	for _, selected := range upstreams.Select(settings, host, own) {
		g := &serverGroup{Group: selected}
		t.groups, t.byDomain[g.Domain] = append(t.groups, g), g
	}
	if host.BehindResolved && len(settings.Upstreams) == 0 {
		if t.byDomain[upstreams.Root] == nil { // resolved does not list the servers that have only routing domains.
			t.byDomain[upstreams.Root] = &serverGroup{Group: upstreams.Group{Domain: upstreams.Root}}
		}
		t.byDomain[upstreams.Root].behindResolved = true
	}
	for _, domain := range host.Searches {
		t.searches = append(t.searches, dns.CanonicalName(domain))
	}
	return t
}

// domainOf returns the longest stub domain that contains name, or the root.
func (t *routingTable) domainOf(name string) string {
	name = strings.ToLower(name)
	for start, end := 0, false; !end; start, end = dns.NextLabel(name, start) {
		if g := t.byDomain[name[start:]]; g != nil {
			return g.Domain
		}
	}
	return upstreams.Root
}

// searchMustContinue reports whether a failed name ends in a search domain of the host, and must not end the client's
// search. That is so if the servers refuse it, or if the name without the search domain is answered elsewhere.
func (t *routingTable) searchMustContinue(name string, refused bool) bool {
	name = strings.ToLower(name)
	for _, search := range t.searches {
		if typed, found := strings.CutSuffix(name, "."+search); found {
			typed += "."
			if refused || t.hosts[typed] != nil || t.domainOf(typed) != upstreams.Root {
				return true
			}
		}
	}
	return false
}
