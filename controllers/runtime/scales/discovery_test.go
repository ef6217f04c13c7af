package scales

import (
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery/fake"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
)

func TestMapper_FindsKindInstalledLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fake.FakeDiscovery{Fake: &clienttesting.Fake{}}
		define := func(group, kind string) {
			d.Resources = append(d.Resources, &metav1.APIResourceList{GroupVersion: group + "/v1", APIResources: []metav1.APIResource{{Name: "things", Kind: kind}}})
		}
		c, err := New(&rest.Config{}, d)
		if err != nil {
			t.Fatal(err)
		}
		found := func() bool {
			m, _ := c.Mapper.RESTMappings(schema.GroupKind{Group: "example.com", Kind: "Rollout"}, "v1")
			return len(m) == 1
		}
		define("apps", "Deployment")
		before := found()
		define("example.com", "Rollout")
		withinTTL := found()
		time.Sleep(discoveryTTL)
		if before || withinTTL || !found() {
			t.Errorf("kind found before its CRD, within the TTL, after the TTL: got %t, %t, %t; want false, false, true", before, withinTTL, found())
		}
	})
}
