package sections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	networksTimeout = 10 * time.Minute
	networksEffects = "The peers restart one at a time, and every noded restarts. The change cannot be undone."
)

func (n *Network) validate(errs *keyErrors) {
	if n == nil {
		return
	}
	if vip, err := netip.ParseAddr(n.VirtualIP); n.VirtualIP != "" && n.VirtualIP != None && (err != nil || vip.Zone() != "") {
		errs.addf("network.virtualIP", "%q is not an IP address: write one such as 192.0.2.10, or none", n.VirtualIP)
	}
	pods, podsErr := parseCIDRs(n.PodCIDRs)
	services, servicesErr := parseCIDRs(n.ServiceCIDRs)
	errs.add("network.podCIDRs", podsErr)
	errs.add("network.serviceCIDRs", servicesErr)
	if pods != nil && services != nil && !sameFamilies(pods, services) {
		errs.addf("network.serviceCIDRs", "the IP families differ from those of podCIDRs: list one CIDR of each family in both")
	}
	if n.NodePortRange != "" {
		errs.add("network.nodePortRange", errorOf(parsePortRange(n.NodePortRange)))
	}
	errs.add("network.apiNames", errorOf(pki.NormalizeAPINames(n.APINames)))
}

func parseCIDRs(cidrs []string) (networks.Ranges, error) {
	ranges, err := networks.ParseRanges(strings.Join(cidrs, ","))
	if err == nil && cidrs != nil && ranges == nil {
		return nil, errors.New("there is no CIDR: list one, or leave the key out")
	}
	return ranges, err
}

func sameFamilies(a, b networks.Ranges) bool {
	return a.Of(networks.IPv4).IsValid() == b.Of(networks.IPv4).IsValid() && a.Of(networks.IPv6).IsValid() == b.Of(networks.IPv6).IsValid()
}

func parsePortRange(text string) (ports [2]uint64, _ error) {
	first, last, _ := strings.Cut(text, "-")
	low, lowErr := strconv.ParseUint(first, 10, 16)
	high, highErr := strconv.ParseUint(last, 10, 16)
	if lowErr != nil || highErr != nil || low == 0 || low > high {
		return ports, fmt.Errorf("%q is not a range of ports: write one such as 30000-32767", text)
	}
	return [2]uint64{low, high}, nil
}

func (p *planner) planNetwork(want *Network) {
	if want == nil {
		return
	}
	p.checkVirtualIP(want.VirtualIP)
	if have := p.have.NodePortRange; want.NodePortRange != "" && valid(parsePortRange(want.NodePortRange)) != valid(parsePortRange(have)) {
		p.refusals.addf("network.nodePortRange", "the range of a running site cannot change: write %s", have)
	}
	p.planAPINames(want.APINames)
	p.planCIDRs(networks.Networks{Pods: valid(parseCIDRs(want.PodCIDRs)), Services: valid(parseCIDRs(want.ServiceCIDRs))})
}

func (p *planner) checkVirtualIP(want string) {
	switch have := cmp.Or(p.have.VirtualIP, None); {
	case want == "" || valid(netip.ParseAddr(want)) == valid(netip.ParseAddr(have)):
	case want == None || have == None:
		p.refusals.addf("network.virtualIP", "a running site cannot get or lose a virtual IP: write %s", have)
	default:
		p.refusals.addf("network.virtualIP", "the site has %s: write that, or run `controld readdress %[1]s=%s` first", have, want)
	}
}

func (p *planner) planAPINames(given []string) {
	want := valid(pki.NormalizeAPINames(given))
	changeFrom := func(have []string) securityapi.APINamesChange {
		return securityapi.APINamesChange{Add: without(want, have), Remove: without(have, want)}
	}
	planned := changeFrom(p.have.APINames)
	if given == nil || len(planned.Add)+len(planned.Remove) == 0 {
		return
	}
	step := Step{Key: "network.apiNames", Description: fmt.Sprintf("change the API's extra names from %s to %s", list(p.have.APINames), list(want))}
	if len(planned.Remove) > 0 {
		step.Effects = "Clients will no longer be able to connect to the API as " + strings.Join(planned.Remove, " or ") + "."
		step.Removes = prefixed("the API name ", planned.Remove)
	}
	p.addRequest(step, func(ctx context.Context, _ io.Writer) error {
		facts, err := hostapi.Call(ctx, p.admin, FactsRoute, hostapi.None{})
		if err != nil {
			return err
		}
		// The route refuses to remove a name twice.
		change := securityapi.APINamesChange{Add: planned.Add, Remove: without(planned.Remove, without(planned.Remove, facts.APINames))}
		return securityapi.NewClient(p.admin).ChangeAPINames(ctx, change)
	}, nil)
}

func without(values, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(v string) bool { return slices.Contains(removed, v) })
}

func (p *planner) planCIDRs(want networks.Networks) {
	have, client := p.have.networks.Networks, networksapi.NewClient(p.admin)
	if err := have.CheckComplete(); err != nil {
		p.refusals.add("network", err)
		return
	}
	var larger networks.Ranges
	for i, pods := range have.Pods {
		family := networks.FamilyOf(pods.Addr())
		if services := have.Services.Of(family); want.Services != nil && want.Services.Of(family) != services {
			p.refusals.addf("network.serviceCIDRs", "the Service CIDR %s cannot change or be removed: list it, and create a ServiceCIDR object for more addresses", services)
		}
		switch wanted := want.Pods.Of(family); {
		case want.Pods == nil || wanted == have.Pods[i]:
		case !wanted.IsValid():
			p.refusals.addf("network.podCIDRs", "an IP family cannot be removed: list %s", pods)
		default:
			larger = append(larger, wanted)
		}
	}
	if len(larger) > 0 {
		p.refusals.add("network.podCIDRs", errorOf(have.ExpandPods(larger)))
		step := Step{Key: "network.podCIDRs", Description: fmt.Sprintf("expand the pod network from %s to %s", have.Pods, larger), Effects: networksEffects}
		p.addRestart(step, func(ctx context.Context, _ io.Writer) error {
			return client.ExpandPodNetwork(ctx, networksapi.ExpandRequest{Pods: larger})
		}, p.awaitNetworks)
	}
	if family := have.First().Other(); want.Has(family) && !have.Has(family) {
		p.planFamily(family, want)
	}
}

func (p *planner) planFamily(family networks.Family, want networks.Networks) {
	if want.Pods == nil || want.Services == nil {
		p.refusals.addf("network", "adding %s needs its CIDRs in both podCIDRs and serviceCIDRs: write both keys", family)
		return
	}
	added := networks.Networks{Pods: networks.Ranges{want.Pods.Of(family)}, Services: networks.Ranges{want.Services.Of(family)}}
	p.refusals.add("network", errorOf(p.have.networks.Networks.AddFamily(family, added)))
	step := Step{Key: "network", Description: fmt.Sprintf("add %s with %s", family, added), Effects: networksEffects}
	p.addRestart(step, func(ctx context.Context, _ io.Writer) error {
		return networksapi.NewClient(p.admin).AddFamily(ctx, networksapi.FamilyRequest{Family: family, Ranges: added})
	}, p.awaitNetworks)
}

func (p *planner) awaitNetworks(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, networksTimeout)
	defer cancel()
	return errorOf(networksapi.NewClient(p.admin).Await(ctx, "the change of the networks is stored", showChanges(out)))
}
