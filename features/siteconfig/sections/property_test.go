package sections_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections/sectionstest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var nodes = []string{"a", "b", "c", "d"}

func pick[T any](t *rapid.T, values ...T) T { return rapid.SampledFrom(values).Draw(t, "value") }

// optional returns value, or the zero value that leaves a key out.
func optional[T any](t *rapid.T, value T) (none T) {
	if rapid.IntRange(0, 3).Draw(t, "present") > 0 {
		return value
	}
	return none
}

func subset[T any](t *rapid.T, values ...T) []T {
	return slices.DeleteFunc(append([]T{}, values...), func(T) bool { return rapid.Bool().Draw(t, "omitted") })
}

func entries[T any](t *rapid.T, value func() T, names ...string) map[string]T {
	all := map[string]T{}
	for _, name := range subset(t, names...) {
		all[name] = value()
	}
	return all
}

func drawSections(t *rapid.T) sections.Sections {
	families := pick(t, 1, 2, 2)
	servers := func() []string { return pick(t, []string{"192.0.2.53"}, []string{"192.0.2.54:53", "192.0.2.53"}) }
	addressPool := func() sections.AddressPool {
		p := sections.AddressPool{
			Addresses:  pick(t, []string{"192.0.2.128/28"}, []string{"192.0.2.128-192.0.2.143"}, []string{"192.0.2.7", "2001:db8::7"}),
			AutoAssign: pick(t, nil, new(true), new(false)), Namespaces: subset(t, "x", "y"), Announce: subset(t, "BGP", "Segment"),
		}
		if slices.Contains(p.Announce, "BGP") {
			p.BGP = optional(t, &sections.PoolBGP{Peers: subset(t, "r"), LocalPreference: pick(t, nil, new(uint32(0)))})
		}
		return p
	}
	disks := func() []sections.Disk {
		return subset(t, sections.Disk{Device: "/dev/sdb"}, sections.Disk{Device: "/dev/sdc", Memory: "2048Mi"})
	}
	return sections.Sections{
		Network: optional(t, &sections.Network{
			VirtualIP: optional(t, "192.0.2.10"), APINames: optional(t, subset(t, "API.example.com", "192.0.2.50", "localhost")),
			PodCIDRs:     []string{pick(t, "10.244.0.0/16", "10.240.0.0/12"), "fd00:20:244::/48"}[:families],
			ServiceCIDRs: []string{sectionstest.New().Networks.Services[0].String(), "fd00:20:96::/112"}[:families],
		}),
		Security:     optional(t, &sections.Security{Profile: pick(t, "", "standard", "cis"), TLSMinVersion: pick(t, "", "1.2", "1.3"), PodEncryption: pick(t, "", "none", "wireguard")}),
		AddressPools: optional(t, entries(t, addressPool, "default", "office")),
		DNS: optional(t, &sections.DNS{
			Upstreams: pick(t, nil, []string{}, servers()), StubDomains: optional(t, entries(t, servers, "Corp.example.com.", "lab.example.com")),
			Hosts: optional(t, entries(t, func() []string { return []string{pick(t, "192.0.2.7", "192.0.2.8")} }, "nas.example.com")),
		}),
		Fencing: optional(t, &sections.Fencing{Enabled: pick(t, nil, new(true), new(false)), MaxFenced: pick(t, "", "1", "49%"), LeaseTime: pick(t, "", "6s", "1m")}),
		Storage: optional(t, &sections.Storage{Ceph: optional(t, &sections.Ceph{
			Monitors: pick(t, []string{"c", "a", "b"}, []string{"b", "c", "d"}), Disks: optional(t, entries(t, disks, nodes...)),
		})}),
	}
}

// apply does what `controld config apply` does.
func apply(ctx context.Context, site *sectionstest.Site, want sections.Sections, dir string) (sections.Changes, error) {
	plan, err := sections.Plan(ctx, site, want, dir)
	if err != nil {
		return plan, err
	}
	before := len(site.Changes)
	for _, step := range plan.Steps {
		if err := step.Check(ctx); err != nil {
			return plan, err
		}
	}
	if len(site.Changes) != before {
		return plan, errors.New("a check has changed the site")
	}
	for _, step := range plan.Steps {
		if err := step.Run(ctx, io.Discard); err != nil {
			return plan, err
		}
	}
	return plan, nil
}

type failer interface {
	Helper()
	Fatalf(string, ...any)
	Context() context.Context
}

func export(t failer, site *sectionstest.Site) sections.Sections {
	t.Helper()
	exported, _, err := sections.Export(t.Context(), site)
	if err != nil {
		t.Fatalf("export: %v", err)
	}
	return exported
}

func mustApply(t failer, site *sectionstest.Site, want sections.Sections) sections.Changes {
	t.Helper()
	plan, err := apply(t.Context(), site, want, "")
	if err != nil {
		t.Fatalf("apply: %v", err)
	}
	return plan
}

// drawSites returns two equal sites with a history, and a file that they do not refuse.
func drawSites(t *rapid.T) (sites [2]*sectionstest.Site, want sections.Sections) {
	earlier, used, down := drawSections(t), subset(t, "default", "office"), optional(t, subset(t, nodes...))
	for i := range sites {
		sites[i] = sectionstest.New(nodes...)
		mustApply(t, sites[i], earlier)
		for name, p := range sites[i].Pools {
			sites[i].Pools[name] = sections.PoolState{Spec: p.Spec, InUse: slices.Contains(used, name)}
		}
		for _, node := range down {
			sites[i].Facts.Nodes[node] = false
		}
	}
	want = drawSections(t)
	_, err := sections.Plan(t.Context(), sites[0], want, "")
	if strings.Contains(fmt.Sprint(err), "network") { // The networks would shrink.
		want.Network.PodCIDRs, want.Network.ServiceCIDRs = nil, nil
	}
	if strings.Contains(fmt.Sprint(err), "storage.ceph.monitors") { // They would move while a host is down.
		want.Storage.Ceph.Monitors = nil
	}
	return sites, want
}

func check(t *testing.T, checks int, f func(*rapid.T)) {
	property.Check(t, checks, func(t *rapid.T) { rapid.SyncTest(t, f) })
}

func TestProperty_ApplyConvergesAndRemovesNoDiskOrPool(t *testing.T) {
	check(t, 150, func(t *rapid.T) {
		sites, want := drawSites(t)
		site := sites[0]
		before, disks, pools := export(t, site), slices.Clone(site.Ceph.Disks), maps.Clone(site.Pools)
		first := mustApply(t, site, want)
		if second := mustApply(t, site, want); len(second.Steps) > 0 || len(second.Waiting) != len(first.Waiting) {
			t.Fatalf("got the second plan %+v, want no step and the waiting work %q", second, first.Waiting)
		}
		site.Join(nodes...)
		mustApply(t, site, want)
		if last := mustApply(t, site, want); last.Drift() || !site.Facts.Deferred.Remaining(site.Ceph).IsEmpty() {
			t.Fatalf("got %+v and the stored work %+v with all hosts, want neither", last, site.Facts.Deferred)
		}
		for _, disk := range disks {
			if !slices.Contains(site.Ceph.Disks, disk) {
				t.Fatalf("the disk %v is gone", disk)
			}
		}
		for name := range pools {
			if _, kept := site.Pools[name]; !kept {
				t.Fatalf("the pool %s is gone", name)
			}
		}
		after := export(t, site)
		for i := range reflect.TypeOf(want).NumField() {
			from, to := reflect.ValueOf(before).Field(i).Interface(), reflect.ValueOf(after).Field(i).Interface()
			if reflect.ValueOf(want).Field(i).IsNil() && !reflect.DeepEqual(from, to) {
				t.Fatalf("an absent section has changed from %+v to %+v", from, to)
			}
		}
	})
}

func TestProperty_ASiteBuiltFromAnExportHasTheSameExport(t *testing.T) {
	check(t, 100, func(t *rapid.T) {
		original, rebuilt := sectionstest.New(nodes...), sectionstest.New(nodes...)
		mustApply(t, original, drawSections(t))
		exported := export(t, original)
		if plan := mustApply(t, original, exported); plan.Drift() || len(plan.Notes) > 0 {
			t.Fatalf("got the plan %+v for the site's own export, want an empty one", plan)
		}
		mustApply(t, rebuilt, exported)
		if got := export(t, rebuilt); !reflect.DeepEqual(got, exported) {
			t.Fatalf("got %+v, want %+v", got, exported)
		}
	})
}

func TestProperty_ASecondRunCompletesAnInterruptedOne(t *testing.T) {
	check(t, 200, func(t *rapid.T) {
		sites, want := drawSites(t)
		site, reference := sites[0], sites[1]
		events := 0
		reference.Fault = func(*http.Request, bool) error { events++; return nil }
		mustApply(t, reference, want)
		remaining := events - rapid.IntRange(0, events-1).Draw(t, "events after the interruption")
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		site.CutStreams = rapid.IntRange(0, 4).Draw(t, "cut streams")
		site.Fault = func(*http.Request, bool) error {
			if remaining--; remaining == 0 {
				interrupt()
			}
			return ctx.Err()
		}
		_, _ = apply(ctx, site, want, "") // It may have been interrupted too late to fail.
		site.Fault = nil
		mustApply(t, site, want)
		expectSame(t, site, reference, want)
	})
}

func TestProperty_OneRunSurvivesLostResponsesAndRestarts(t *testing.T) {
	check(t, 150, func(t *rapid.T) {
		sites, want := drawSites(t)
		site, reference := sites[0], sites[1]
		mustApply(t, reference, want)
		plan, err := sections.Plan(t.Context(), site, want, "")
		if err != nil {
			t.Fatalf("plan: %v", err)
		}
		for _, step := range plan.Steps {
			start, length := rapid.IntRange(0, 6).Draw(t, "start of the outage"), rapid.IntRange(0, 20).Draw(t, "length")
			site.CutStreams = pick(t, 0, 1)
			site.Fault = func(*http.Request, bool) error {
				if start--; start < 0 && -start <= length {
					return peer.ErrNotRunning
				}
				return nil
			}
			if err := step.Run(t.Context(), io.Discard); err != nil {
				t.Fatalf("%s: %v", step.Description, err)
			}
		}
		site.Fault = nil
		expectSame(t, site, reference, want)
	})
}

func expectSame(t *rapid.T, site, reference *sectionstest.Site, want sections.Sections) {
	if again := mustApply(t, site, want); len(again.Steps) > 0 {
		t.Fatalf("got the steps %+v, want none", again.Steps)
	}
	if got, want := export(t, site), export(t, reference); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}
