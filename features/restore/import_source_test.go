package restore

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/restmapper"
	"sigs.k8s.io/yaml"
)

// parseAsWritten leaves the object's namespace as it is, unlike parseObject.
func parseAsWritten(t *testing.T, source string) *object {
	t.Helper()
	o := &object{}
	must(t, yaml.Unmarshal([]byte(source), o))
	return o
}

func TestPlanImport_ReportsWhatItCannotCopyAsObjects(t *testing.T) {
	for _, c := range []struct{ name, source, want string }{
		{
			name: "a CRD without a served version", want: "warning: its CRD serves no version",
			source: `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: reports.example.com},
				spec: {group: example.com, names: {kind: Report, plural: reports}, versions: [{name: v1, storage: true}]}}`,
		},
		{
			name: "a static pod", want: "warning: it is a static pod: copy its manifest from host server1",
			source: `{apiVersion: v1, kind: Pod, metadata: {name: proxy-server1, namespace: shop,
				ownerReferences: [{apiVersion: v1, kind: Node, name: server1, controller: true}]}}`,
		},
		{
			name: "the settings of kube-dns", want: "controld dns stub set lab.example.com 192.0.2.99",
			source: `{apiVersion: v1, kind: ConfigMap, metadata: {name: kube-dns, namespace: kube-system},
				data: {stubDomains: '{"lab.example.com": ["192.0.2.99"]}'}}`,
		},
	} {
		if got := newImportRig(t).report(t, c.source); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %q in it", c.name, got, c.want)
		}
	}
}

func TestUnreadableKinds_NamesTheStoredKindsOfAnAggregatedAPI(t *testing.T) {
	old := oldCluster{}
	service := parseAsWritten(t, `{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.example.com},
		spec: {group: example.com, version: v1, service: {namespace: shop, name: api}}}`)
	old.in("").objects[refOf(service)] = service
	old.setGeneratedAside(old.in(""))
	cluster := &Cluster{Groups: []*restmapper.APIGroupResources{{
		Group: metav1.APIGroup{Name: "example.com"},
		VersionedResources: map[string][]metav1.APIResource{"v1": {
			{Name: "orders", Kind: "Order", Verbs: []string{"create", "list"}}, {Name: "samples", Kind: "Sample", Verbs: []string{"list"}},
		}},
	}}}
	got := cluster.unreadableKinds(old, nil, ImportOptions{})
	if len(got) != 1 || got[0].Kind != "Order.example.com" || got[0].Warning == "" {
		t.Errorf("got %v, want a warning for the kind Order", got)
	}
}

func TestPlanImport_FailsIfABuiltInGroupWasNotDiscovered(t *testing.T) {
	r := newImportRig(t)
	versions := []metav1.GroupVersionForDiscovery{{GroupVersion: "policy/v1", Version: "v1"}}
	r.old.Groups = append(r.old.Groups, &restmapper.APIGroupResources{Group: metav1.APIGroup{Name: "policy", Versions: versions}})
	_, err := r.target.PlanImport(t.Context(), r.old, r.options)
	wantError(t, err, "did not list the kinds of policy/v1")
}

func TestConvertService_RenamesATripodPoolWhoseNameIsTaken(t *testing.T) {
	old := oldCluster{}
	pool := parseAsWritten(t, `{apiVersion: network.tripod.dev/v1, kind: AddressPool, metadata: {name: default}, spec: {addresses: [192.0.2.0/28]}}`)
	old.in("").objects[refOf(pool)] = pool
	old.setGeneratedAside(old.in(""))
	p := newImportPlanner(nil, old, ImportOptions{})
	p.own = map[objectKey]*object{keyOf(pool): pool.DeepCopy()}
	service := parseObject(t, source("v1 Service", "web", "spec: {type: LoadBalancer}, status: {loadBalancer: {ingress: [{ip: 192.0.2.7}]}}"))
	if got := p.convertService(&Step{Ref: refOf(service), saved: service}); len(got) != 1 || got[0].GetName() != "imported-default" {
		t.Errorf("got the pools %v, want imported-default", got)
	}
}
