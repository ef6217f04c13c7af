package restore

import (
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

func TestConvertPools_ConvertsOrReportsRestrictions(t *testing.T) {
	var objects []*object
	must(t, yaml.Unmarshal([]byte(`
- {apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: a}}}
- {apiVersion: v1, kind: Namespace, metadata: {name: other}}
- {apiVersion: metallb.io/v1beta1, kind: L2Advertisement, metadata: {name: edge}, spec: {nodeSelectors: [{matchLabels: {rack: a}}]}}
- apiVersion: metallb.io/v1beta1
  kind: IPAddressPool
  metadata: {name: office}
  spec:
    avoidBuggyIPs: true
    serviceAllocation: {priority: 5, namespaces: [mail], namespaceSelectors: [{matchLabels: {team: a}}], serviceSelectors: [{matchLabels: {app: a}}]}
`), &objects))
	p := &importPlanner{old: oldCluster{}, plan: newImportPlan()}
	for _, o := range objects {
		p.old.in("").objects[refOf(o)] = o
	}
	p.old.in("").dropGenerated()
	must(t, p.convertPools())
	if got, want := texts(p.plan.AddressPools[0].object(), "spec", "namespaces"), []string{"mail", "shop"}; !slices.Equal(got, want) {
		t.Errorf("got the namespaces %q, want %q", got, want)
	}
	var report strings.Builder
	must(t, p.plan.Print(&report))
	for _, want := range []string{"namespaceSelectors", "serviceSelectors", "priority", "avoidBuggyIPs", "nodeSelectors of L2Advertisement edge"} {
		if !strings.Contains(report.String(), want) {
			t.Errorf("the report has no warning about %s:\n%s", want, &report)
		}
	}
}

func TestConvertPools_ReportsBGPAttributes(t *testing.T) {
	resources := func(spec string) []string {
		return []string{source("metallb.io/v1beta1 IPAddressPool", "office", "spec: {}"), source("metallb.io/v1beta1 BGPAdvertisement", "edge", "spec: "+spec)}
	}
	legacy := func(advertisement string) []string {
		return []string{`{apiVersion: v1, kind: ConfigMap, metadata: {name: config},
			data: {config: "address-pools: [{name: office, protocol: bgp, bgp-advertisements: [` + advertisement + `]}]"}}`}
	}
	all := []string{"communities", "localPref", "aggregationLength", "aggregationLengthV6"}
	for name, c := range map[string]struct{ sources, want []string }{
		"resources":          {resources("{communities: ['64512:1'], localPref: 50, aggregationLength: 24, aggregationLengthV6: 64}"), all},
		"ConfigMap":          {legacy("{communities: ['64512:1'], localpref: 50, aggregation-length: 24, aggregation-length-v6: 64}"), all},
		"resource defaults":  {resources("{aggregationLength: 32, aggregationLengthV6: 128}"), nil},
		"ConfigMap defaults": {legacy("{aggregation-length: 32}"), nil},
	} {
		p := &importPlanner{old: oldCluster{}, plan: newImportPlan()}
		for _, source := range c.sources {
			o := parseObject(t, source)
			p.old.in("metallb-system").objects[refOf(o)] = o
			p.old.in("metallb-system").dropGenerated()
		}
		must(t, p.convertPools())
		var got []string
		for _, warning := range p.plan.AddressPools[0].Warnings {
			got = append(got, strings.Fields(warning)[0])
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got warnings about %q, want %q", name, got, c.want)
		}
	}
}
