package restore

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/restmapper"

	"github.com/tripod-cluster/tripod/api/pool"
)

func TestNewPlan_DisplacedServicesComeLast(t *testing.T) {
	balancer := func(name string, host, nodePort int) string {
		return source("v1 Service", fmt.Sprintf("%s, annotations: {%s: 192.0.2.%d@default}", name, pool.GivenKey, host),
			fmt.Sprintf("spec: {type: LoadBalancer, ports: [{port: 80, nodePort: %d}]}", nodePort))
	}
	taker := parseObject(t, balancer("taker", 201, 30002))
	taker.SetNamespace("other")
	mapper := restmapper.NewDiscoveryRESTMapper([]*restmapper.APIGroupResources{{
		Group:              metav1.APIGroup{Versions: []metav1.GroupVersionForDiscovery{{Version: "v1"}}},
		VersionedResources: map[string][]metav1.APIResource{"v1": {{Name: "services", Kind: kindService, Namespaced: true}, {Name: "namespaces", Kind: kindNamespace}}},
	}})
	cluster := &Cluster{Mapper: mapper, Client: fake.NewSimpleDynamicClient(runtime.NewScheme(), taker, parseObject(t, volumeFor("data", "Retain")))}
	saved := stateOf(t, shop, balancer("a", 201, 30001), balancer("b", 202, 30002), balancer("c", 203, 30003),
		source("v1 Service", "external", "spec: {externalIPs: [192.0.2.201], ports: [{port: 80}]}"))
	live, err := cluster.Read(t.Context(), saved)
	if err != nil {
		t.Fatal(err)
	}
	addresses, err := pool.ParseRange("192.0.2.200-192.0.2.210")
	if err != nil {
		t.Fatal(err)
	}
	live.poolRanges = []pool.Range{addresses}
	plan := planFor(t, saved, live)
	wantOrder(t, plan, "shop", "c", "b", "a", "external")
	wantStep(t, plan, "create a", "192.0.2.201 now belongs to Service other/taker")
	wantStep(t, plan, "create b", "node port 30002")
	wantStep(t, plan, "create c", "")
	wantStep(t, plan, "skip external", "would take traffic")
	for i, want := range []string{"192.0.2.203@default", "192.0.2.202@default", ""} {
		if s := plan.Steps[i+1]; s.toCreate.GetAnnotations()[pool.GivenKey] != want {
			t.Errorf("%s: got the annotations %v, want the previous address %q", s.Name, s.toCreate.GetAnnotations(), want)
		}
	}
}
