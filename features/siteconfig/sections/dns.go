package sections

import (
	"context"
	"io"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func (d *DNS) validate(errs *keyErrors) {
	if d == nil {
		return
	}
	errs.add("dns.upstreams", errorOf(sitedns.Settings{Upstreams: d.Upstreams}.Normalize()))
	errs.add("dns.stubDomains", errorOf(sitedns.Settings{Stubs: d.StubDomains}.Normalize()))
	errs.add("dns.hosts", errorOf(sitedns.Settings{Hosts: d.Hosts}.Normalize()))
}

// changeFrom returns the smallest change, because the nodes probe every server in it.
func (d *DNS) changeFrom(have sitedns.Settings) (change sitedns.Change, changed differences) {
	want := valid(sitedns.Settings{Upstreams: d.Upstreams, Stubs: d.StubDomains, Hosts: d.Hosts}.Normalize())
	if d.Upstreams != nil && !slices.Equal(have.Upstreams, want.Upstreams) {
		change.Set.Upstreams, change.RemoveUpstreams = want.Upstreams, len(want.Upstreams) == 0
		changed.compare("the upstream servers", list(have.Upstreams), list(want.Upstreams))
	}
	if d.StubDomains != nil {
		change.Set.Stubs, change.RemoveStubs = changeEntries("the stub domain ", have.Stubs, want.Stubs, &changed)
	}
	if d.Hosts != nil {
		change.Set.Hosts, change.RemoveHosts = changeEntries("the host entry ", have.Hosts, want.Hosts, &changed)
	}
	return change, changed
}

func changeEntries(kind string, have, want map[string][]string, changed *differences) (set map[string][]string, remove []string) {
	set = map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if !slices.Equal(have[name], want[name]) {
			set[name] = want[name]
			changed.compare(kind+name, list(have[name]), list(want[name]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(have)) {
		if want[name] == nil {
			remove = append(remove, name)
			changed.compare(kind+name, list(have[name]), None)
		}
	}
	return set, remove
}

func (p *planner) planDNS(want *DNS) {
	if want == nil {
		return
	}
	planned, changed := want.changeFrom(p.have.dns)
	if len(changed) == 0 {
		return
	}
	step := Step{Key: "dns", Description: "change " + changed.String()}
	if planned.RemoveUpstreams || len(planned.RemoveStubs)+len(planned.RemoveHosts) > 0 {
		step.Effects = "Pods may no longer resolve the names that the removed DNS settings cover."
	}
	if planned.RemoveUpstreams {
		step.Removes = []string{"the upstream DNS servers"}
	}
	step.Removes = slices.Concat(step.Removes, prefixed("the stub domain ", planned.RemoveStubs), prefixed("the DNS host ", planned.RemoveHosts))
	p.addRequest(step, func(ctx context.Context, out io.Writer) error {
		have, err := hostapi.Call(ctx, p.admin, sitedns.SettingsRoute, hostapi.None{})
		if err != nil {
			return err
		}
		// The route refuses to remove an entry twice.
		change := planned
		change.RemoveStubs = slices.DeleteFunc(slices.Clone(change.RemoveStubs), func(name string) bool { return have.Stubs[name] == nil })
		change.RemoveHosts = slices.DeleteFunc(slices.Clone(change.RemoveHosts), func(name string) bool { return have.Hosts[name] == nil })
		warnings, err := hostapi.Call(ctx, p.admin, sitedns.ChangeRoute, change)
		printWarnings(out, warnings)
		return err
	}, nil)
}
