package restore

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

const (
	kindAddressPool = "AddressPool." + pool.Group
	kindBGPPeer     = "BGPPeer." + pool.Group
)

// AddressPool is what a pool of MetalLB becomes.
type AddressPool struct {
	Name       string   `json:"name"`
	Addresses  []string `json:"addresses"`
	Announce   []string `json:"announce"`
	Namespaces []string `json:"namespaces,omitempty"`
	// Warnings describe the settings that an AddressPool cannot express.
	Warnings []string `json:"warnings,omitempty"`
}

// object returns a pool that serves only explicit requests, because the old cluster may still use its other addresses.
func (a AddressPool) object() *object {
	o := &object{Object: map[string]any{"apiVersion": pool.Group + "/v1", "kind": "AddressPool", "spec": map[string]any{"autoAssign": false}}}
	o.SetName(a.Name)
	for key, values := range map[string][]string{"addresses": a.Addresses, "announce": a.Announce, "namespaces": a.Namespaces} {
		if len(values) > 0 {
			_ = unstructured.SetNestedStringSlice(o.Object, values, "spec", key) // spec is a map.
		}
	}
	return o
}

func (a AddressPool) contains(address netip.Addr) bool {
	return slices.ContainsFunc(a.Addresses, func(addresses string) bool {
		r, err := pool.ParseRange(addresses)
		return err == nil && r.Contains(address)
	})
}

func (p *importPlanner) readNetworks(ctx context.Context) error {
	err := forEachObject(ctx, p.target.Client.Resource(networkingv1.SchemeGroupVersion.WithResource("servicecidrs")), func(o *object) error {
		for _, cidr := range texts(o, "spec", "cidrs") {
			if prefix, err := netip.ParsePrefix(cidr); err == nil {
				p.serviceRanges = append(p.serviceRanges, prefix)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list the ServiceCIDRs: %w", err)
	}
	if p.poolRanges, err = p.target.readPoolRanges(ctx); err != nil {
		return err
	}
	return p.convertPools()
}

// isMetalLBConfig reports whether an object is the ConfigMap that has the pools of MetalLB before 0.13.
func isMetalLBConfig(o *object) bool {
	return refOf(o).Kind == kindConfigMap && strings.Contains(text(o, "data", "config"), "address-pools:")
}

func (p *importPlanner) convertPools() error {
	add := func(name string, addresses, namespaces, warnings []string, l2, bgp bool) {
		converted := AddressPool{Name: "metallb-" + name, Namespaces: namespaces, Warnings: warnings} // Both clusters often have a pool named default.
		for _, r := range addresses {
			converted.Addresses = append(converted.Addresses, strings.ReplaceAll(r, " ", ""))
		}
		if l2 || !bgp {
			converted.Announce = append(converted.Announce, "Segment")
		}
		if bgp {
			converted.Announce = append(converted.Announce, "BGP")
		}
		p.plan.AddressPools = append(p.plan.AddressPools, converted)
	}
	for _, o := range p.old.ofKind("IPAddressPool.metallb.io") {
		namespaces, warnings := p.convertAllocation(o)
		advertised := func(kind string) (found bool) {
			for _, advertisement := range p.old.ofKind(kind) {
				names, selectors := texts(advertisement, "spec", "ipAddressPools"), items(advertisement, "spec", "ipAddressPoolSelectors")
				if len(names)+len(selectors) == 0 || slices.Contains(names, o.GetName()) || anySelectorMatches(selectors, o) {
					found, warnings = true, append(warnings, advertisementWarnings(advertisement)...)
				}
			}
			return found
		}
		l2, bgp := advertised("L2Advertisement.metallb.io"), advertised("BGPAdvertisement.metallb.io")
		add(o.GetName(), texts(o, "spec", "addresses"), namespaces, warnings, l2, bgp)
	}
	for _, o := range p.old.ofKind(kindConfigMap) {
		if !isMetalLBConfig(o) || len(p.plan.AddressPools) > 0 {
			continue
		}
		var config struct {
			Pools []struct {
				Name, Protocol string
				Addresses      []string
				AvoidBuggyIPs  bool            `json:"avoid-buggy-ips"`
				Advertisements []bgpAttributes `json:"bgp-advertisements"`
			} `json:"address-pools"`
		}
		if err := yamlfile.Unmarshal([]byte(text(o, "data", "config")), &config); err != nil {
			return fmt.Errorf("parse MetalLB's pools in the old cluster's %s: %w", keyOf(o), err)
		}
		for _, old := range config.Pools {
			var warnings []string
			if old.AvoidBuggyIPs {
				warnings = []string{buggyIPsWarning}
			}
			for _, attributes := range old.Advertisements {
				warnings = append(warnings, attributes.warnings("a BGP advertisement")...)
			}
			add(old.Name, old.Addresses, nil, warnings, false, old.Protocol == "bgp")
		}
	}
	return nil
}

const buggyIPsWarning = "avoidBuggyIPs is dropped: addresses that end in .0 or .255 are still skipped, unless a Service requests one"

// convertAllocation returns the namespaces that an IPAddressPool serves, and warnings about its other restrictions.
func (p *importPlanner) convertAllocation(o *object) (namespaces, warnings []string) {
	allocation := &object{Object: section(o, "spec", "serviceAllocation")}
	namespaces = texts(allocation, "namespaces")
	if selectors := items(allocation, "namespaceSelectors"); len(selectors) > 0 {
		for _, namespace := range p.old.ofKind(kindNamespace) {
			if anySelectorMatches(selectors, namespace) && !slices.Contains(namespaces, namespace.GetName()) {
				namespaces = append(namespaces, namespace.GetName())
			}
		}
		warning := "namespaceSelectors becomes a fixed list (" + strings.Join(namespaces, ", ") + "): add later namespaces to spec.namespaces"
		if len(namespaces) == 0 {
			warning = "namespaceSelectors matches no namespace, so every namespace can request the pool: set spec.namespaces"
		}
		warnings = append(warnings, warning)
	}
	if len(items(allocation, "serviceSelectors")) > 0 {
		warnings = append(warnings, "serviceSelectors is dropped: a Service with any labels can request the pool")
	}
	if number(allocation, "priority") != 0 {
		warnings = append(warnings, "priority is dropped: a Service must request the pool or one of its addresses")
	}
	if avoid, _ := field(o, "spec", "avoidBuggyIPs").(bool); avoid {
		warnings = append(warnings, buggyIPsWarning)
	}
	return namespaces, warnings
}

func advertisementWarnings(o *object) (warnings []string) {
	for _, setting := range []struct{ key, effect string }{
		{"nodeSelectors", "to keep a node from announcing any pool, label it node.kubernetes.io/exclude-from-external-load-balancers"},
		{"serviceSelectors", "all Services of the pool are announced"},
		{"interfaces", "a node announces an address on its link to that network"},
		{"peers", "check which BGPPeers should get the pool's routes"},
	} {
		if len(items(o, "spec", setting.key))+len(texts(o, "spec", setting.key)) > 0 {
			warnings = append(warnings, fmt.Sprintf("%s of %s %s is dropped: %s", setting.key, o.GetKind(), o.GetName(), setting.effect))
		}
	}
	attributes := bgpAttributes{
		Communities: texts(o, "spec", "communities"), LocalPref: number(o, "spec", "localPref"),
		AggregationLength: number(o, "spec", "aggregationLength"), AggregationLengthV6: number(o, "spec", "aggregationLengthV6"),
	}
	return append(warnings, attributes.warnings(o.GetKind()+" "+o.GetName())...)
}

// bgpAttributes are the route settings of a BGP advertisement. The tags are the keys in the ConfigMap of MetalLB before 0.13.
type bgpAttributes struct {
	Communities         []string `json:"communities"`
	LocalPref           int64    `json:"localpref"`
	AggregationLength   int64    `json:"aggregation-length"`
	AggregationLengthV6 int64    `json:"aggregation-length-v6"`
}

// warnings names the attributes that differ from MetalLB's defaults.
func (a bgpAttributes) warnings(advertisement string) (warnings []string) {
	for _, setting := range []struct {
		isSet       bool
		key, effect string
	}{
		{len(a.Communities) > 0, "communities", "set the pool's spec.bgp.communities"},
		{a.LocalPref != 0, "localPref", "set the pool's spec.bgp.localPreference"},
		{a.AggregationLength != 0 && a.AggregationLength != 32, "aggregationLength", "each address is announced as a /32"},
		{a.AggregationLengthV6 != 0 && a.AggregationLengthV6 != 128, "aggregationLengthV6", "each address is announced as a /128"},
	} {
		if setting.isSet {
			warnings = append(warnings, fmt.Sprintf("%s of %s is dropped: %s", setting.key, advertisement, setting.effect))
		}
	}
	return warnings
}

// poolOf returns the AddressPool that has an address in an old Tripod cluster, or nil.
func (old oldCluster) poolOf(address netip.Addr) *object {
	for _, o := range old.ofKind(kindAddressPool) {
		if (AddressPool{Addresses: texts(o, "spec", "addresses")}).contains(address) {
			return o
		}
	}
	return nil
}

// hasAllAddressesOf reports whether this cluster's pools cover an old AddressPool.
func (p *importPlanner) hasAllAddressesOf(o *object) bool {
	return !slices.ContainsFunc(texts(o, "spec", "addresses"), func(addresses string) bool {
		old, err := pool.ParseRange(addresses)
		return err != nil || !slices.ContainsFunc(p.poolRanges, func(r pool.Range) bool { return r.Contains(old.First) && r.Contains(old.Last) })
	})
}

// copyOfPool returns the object to import for an old Tripod cluster's pool, whose name may be taken in this one.
func (p *importPlanner) copyOfPool(o *object) *object {
	if p.own[keyOf(o)] == nil {
		return o
	}
	renamed := o.DeepCopy()
	renamed.SetName("imported-" + o.GetName())
	p.renamedPools[keyOf(o)] = renamed.GetName()
	return renamed
}

// convertTripodPool turns automatic assignment off, because the old cluster may still use the pool's other addresses. It
// returns the routers to which the pool is announced.
func (p *importPlanner) convertTripodPool(s *Step) (peers []*object) {
	delete(s.saved.Object, "status")
	if field(s.saved, "spec", "autoAssign") != false {
		section(s.saved, "spec")["autoAssign"] = false
		s.Note = "it gets autoAssign: false, because the old cluster may still assign its addresses"
	}
	for _, converted := range p.plan.AddressPools {
		if converted.Name == s.Name && len(converted.Warnings) > 0 {
			s.warn("some settings of MetalLB's pool are dropped: the report lists them at its end")
		}
	}
	named := texts(s.saved, "spec", "bgp", "peers")
	for _, peer := range p.old.ofKind(kindBGPPeer) {
		if slices.Contains(texts(s.saved, "spec", "announce"), "BGP") && (len(named) == 0 || slices.Contains(named, peer.GetName())) {
			peers = append(peers, peer)
		}
	}
	return peers
}

// convertService makes a Service request its old load balancer addresses, and returns the pools that it needs.
func (p *importPlanner) convertService(s *Step) (pools []*object) {
	for _, ip := range clusterIPs(s.saved) {
		address, _ := netip.ParseAddr(ip) // No prefix contains an invalid address.
		if !slices.ContainsFunc(p.serviceRanges, func(r netip.Prefix) bool { return r.Contains(address) }) {
			deleteKeys(section(s.saved, "spec"), "clusterIP", "clusterIPs", "ipFamilies")
			s.Note = "it gets a new cluster IP, because " + ip + " is outside this cluster's range"
		}
	}
	deleteKeys(section(s.saved, "metadata", "annotations"), pool.GivenKey) // Nodes announce these addresses, even without a pool.
	if !isLoadBalancer(s.saved) {
		return nil
	}
	requested := p.old.get("", kindAddressPool, s.saved.GetAnnotations()[pool.PoolKey])
	var kept []string
	for _, ingress := range items(s.saved, "status", "loadBalancer", "ingress") {
		address, err := netip.ParseAddr(fmt.Sprint(ingress["ip"]))
		if err != nil {
			continue
		}
		switch i := slices.IndexFunc(p.plan.AddressPools, func(a AddressPool) bool { return a.contains(address) }); {
		case slices.ContainsFunc(p.poolRanges, func(r pool.Range) bool { return r.Contains(address) }):
			kept = append(kept, address.String())
		case i >= 0:
			kept, pools = append(kept, address.String()), append(pools, p.plan.AddressPools[i].object())
		case p.old.poolOf(address) != nil:
			kept, pools = append(kept, address.String()), append(pools, p.copyOfPool(p.old.poolOf(address)))
		default: // The ServiceLB of k3s uses the nodes' own addresses.
			s.warn("its address %s is in no address pool, so it needs another: update its clients and DNS records", address)
		}
	}
	switch {
	case requested == nil:
	case len(kept) > 0: // The addresses determine the pool, which may have another name here.
		deleteKeys(section(s.saved, "metadata", "annotations"), pool.PoolKey)
	case p.own[keyOf(requested)] == nil:
		pools = append(pools, requested)
	}
	if len(kept) > 0 {
		annotate(s.saved, pool.AddressesKey, strings.Join(kept, ","))
		s.Note = appendClause(s.Note, "it claims "+strings.Join(kept, " and ")+" at the start")
	}
	annotations := s.saved.GetAnnotations()
	if key := cmp.Or(annotations["metallb.io/allow-shared-ip"], annotations["metallb.universe.tf/allow-shared-ip"]); key != "" {
		annotate(s.saved, pool.ShareKey, key)
	}
	if class := text(s.saved, "spec", "loadBalancerClass"); class != "" && !slices.ContainsFunc(pools, func(o *object) bool {
		return text(o, "spec", "loadBalancerClass") == class
	}) {
		s.warn("it stays pending until an AddressPool has the loadBalancerClass %s", class)
	}
	return pools
}
