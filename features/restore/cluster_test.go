package restore

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/restmapper"
)

func TestRead_ComparesEachObjectInItsStoredVersion(t *testing.T) {
	widget := func(version, name string) string {
		return `{apiVersion: example.com/` + version + `, kind: Widget, metadata: {name: ` + name + `}, spec: {` + version + `Size: 1}}`
	}
	widgets := []metav1.APIResource{{Name: "widgets", Kind: "Widget", Namespaced: true, Verbs: []string{"create", "list"}}}
	groups := []*restmapper.APIGroupResources{{
		Group:              metav1.APIGroup{Name: "example.com", Versions: []metav1.GroupVersionForDiscovery{{Version: "v3"}, {Version: "v2"}}},
		VersionedResources: map[string][]metav1.APIResource{"v3": widgets, "v2": widgets},
	}}
	api := fakeAPI(t, volumeFor("data", "Retain"),
		widget("v2", "new"), widget("v2", "old"), widget("v2", "retired"), widget("v3", "new"), widget("v3", "old"), widget("v3", "retired"))
	cluster := &Cluster{Client: api, Groups: groups, Mapper: restmapper.NewDiscoveryRESTMapper(groups)}
	saved := stateOf(t, widget("v3", "new"), widget("v2", "old"), widget("v1", "retired"))
	live, err := cluster.Read(t.Context(), saved)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, d := range Compare(saved, live) {
		got = append(got, string(d.Change)+" "+d.Name)
	}
	if want := []string{"unknown retired"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
