package sections

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// validatePools leaves the limits and the communities to the API server, which the dry run asks.
func validatePools(pools map[string]AddressPool, errs *keyErrors) {
	for _, name := range slices.Sorted(maps.Keys(pools)) {
		key, p := "addressPools."+name, pools[name]
		if len(validation.IsDNS1123Subdomain(name)) > 0 {
			errs.addf(key, "the name is not valid: use lower-case letters, digits, hyphens and dots")
		}
		if len(p.Addresses) == 0 {
			errs.addf(key+".addresses", "the pool has no address: list a range such as 192.0.2.100-192.0.2.120")
		}
		for _, text := range p.Addresses {
			errs.add(key+".addresses", errorOf(pool.ParseRange(text)))
		}
		if unknown := without(p.Announce, []string{"Segment", "BGP"}); len(unknown) > 0 {
			errs.addf(key+".announce", "%q is not known: list Segment, BGP or both", unknown[0])
		}
		if p.withDefaults().BGP != nil && !slices.Contains(p.Announce, "BGP") {
			errs.addf(key+".bgp", "the options have no effect: write announce: [BGP], or remove them")
		}
	}
}

// withDefaults returns the pool with the defaults of the CRD, and without empty options.
func (a AddressPool) withDefaults() AddressPool {
	if len(a.Announce) == 0 {
		a.Announce = []string{"Segment"}
	}
	a.AutoAssign, a.Namespaces = cmp.Or(a.AutoAssign, new(true)), append([]string(nil), a.Namespaces...)
	if b := a.BGP; b != nil {
		a.BGP = &PoolBGP{Peers: append([]string(nil), b.Peers...), Communities: append([]string(nil), b.Communities...), LocalPreference: b.LocalPreference}
		if len(b.Peers)+len(b.Communities) == 0 && b.LocalPreference == nil {
			a.BGP = nil
		}
	}
	return a
}

// ranges returns the addresses in one notation. The API server accepts some that ParseRange does not.
func (a AddressPool) ranges() (all []string) {
	for _, text := range a.Addresses {
		if r, err := pool.ParseRange(text); err == nil {
			text = r.String()
		}
		all = append(all, text)
	}
	return all
}

// compareOptions describes the differences other than those of the addresses.
func (a AddressPool) compareOptions(to AddressPool) (changed differences) {
	a, to = a.withDefaults(), to.withDefaults()
	set := func(values []string) string { return fmt.Sprint(slices.Compact(slices.Sorted(slices.Values(values)))) }
	preference := func(b *PoolBGP) string {
		if b.LocalPreference == nil {
			return "the default"
		}
		return fmt.Sprint(*b.LocalPreference)
	}
	fromBGP, toBGP := cmp.Or(a.BGP, &PoolBGP{}), cmp.Or(to.BGP, &PoolBGP{})
	changed.compare("announce", set(a.Announce), set(to.Announce))
	changed.compare("autoAssign", strconv.FormatBool(*a.AutoAssign), strconv.FormatBool(*to.AutoAssign))
	changed.compare("namespaces", set(a.Namespaces), set(to.Namespaces))
	changed.compare("loadBalancerClass", strconv.Quote(a.LoadBalancerClass), strconv.Quote(to.LoadBalancerClass))
	changed.compare("bgp.peers", set(fromBGP.Peers), set(toBGP.Peers))
	changed.compare("bgp.communities", set(fromBGP.Communities), set(toBGP.Communities))
	changed.compare("bgp.localPreference", preference(fromBGP), preference(toBGP))
	return changed
}

// planPools deletes no pool, because kubectl or an application may have created it after the file was written.
func (p *planner) planPools(want map[string]AddressPool) {
	if want == nil {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		p.planPool(name, want[name].withDefaults())
	}
	for _, name := range slices.Sorted(maps.Keys(p.have.pools)) {
		if _, listed := want[name]; !listed {
			p.notef("addressPools."+name, "the file does not list this pool: list it, or run `kubectl delete addresspool %s`", name)
		}
	}
}

func (p *planner) planPool(name string, want AddressPool) {
	change := PoolChange{Name: name, Spec: want}
	have, exists := p.have.pools[name]
	if !exists {
		p.addPoolChange(change, Step{Description: "create the pool with " + list(want.Addresses)})
		return
	}
	var step Step
	changed := have.Spec.compareOptions(want)
	if have.InUse && len(changed)+len(without(have.Spec.ranges(), want.ranges())) > 0 {
		step.Effects = "Services use the pool " + name + ". They keep their addresses, but the way in which these are announced follows the pool."
	}
	if changed.compare("addresses", list(have.Spec.ranges()), list(want.ranges())); len(changed) > 0 {
		step.Description = "change " + changed.String()
		p.addPoolChange(change, step)
	}
}

func (p *planner) addPoolChange(change PoolChange, step Step) {
	step.Key = "addressPools." + change.Name
	p.addRequest(step, func(ctx context.Context, _ io.Writer) error { return hostapi.Do(ctx, p.admin, SetPoolRoute, change) }, nil)
}
