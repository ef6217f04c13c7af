package applications

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func statefulSet(spec string) string {
	return "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}, " + spec + "}}"
}

func (c *testCluster) referenceTo(key string) []metav1.OwnerReference {
	o := c.object(key)
	return []metav1.OwnerReference{*metav1.NewControllerRef(o, o.GroupVersionKind())}
}

func (c *testCluster) createClaim(owner string) *v1.PersistentVolumeClaim {
	claim := &v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "data-db-0", OwnerReferences: c.referenceTo(owner)}}
	must(c.T, c.kube.Tracker().Add(claim))
	return claim
}

func TestPrune_StatefulSetReleasesItsPVCsFirst(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", statefulSet("volumeClaimTemplates: [{metadata: {name: data}}]"))
		claim := c.createClaim("StatefulSet/db")
		c.uninstall("shop.yaml")
		c.wantField("StatefulSet/db", "spec.persistentVolumeClaimRetentionPolicy.whenDeleted", "Retain")
		claim.OwnerReferences = nil // as the StatefulSet controller does
		_, err := c.kube.CoreV1().PersistentVolumeClaims("default").Update(c.Context(), claim, metav1.UpdateOptions{})
		must(c.T, err)
		c.settle()
		c.wantHistory("+StatefulSet/db -StatefulSet/db")
		c.wantState("shop", "", "")
	})
}

func TestPrune_ReleasesPVCThatIsNotFromATemplate(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", statefulSet("volumeClaimTemplates: [{metadata: {name: logs}}]"))
		name := c.createClaim("StatefulSet/db").Name
		c.uninstall("shop.yaml")
		c.wantHistory("+StatefulSet/db -StatefulSet/db")
		c.wantState("shop", "", "")
		claim, err := c.kube.CoreV1().PersistentVolumeClaims("default").Get(c.Context(), name, metav1.GetOptions{})
		if err != nil || len(claim.OwnerReferences) > 0 {
			c.Errorf("got %v, %v, want a PVC without an owner", claim, err)
		}
	})
}

func TestPrune_KeepsAndNamesTheOwnerOfAPVC(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		const database = "{apiVersion: example.com/v1, kind: Database, metadata: {name: %s}}"
		c.install("shop.yaml", fmt.Sprintf(database, "full"), fmt.Sprintf(database, "empty"))
		c.applyAs("operator", statefulSet(""), false)
		owners := c.referenceTo("Database/full")
		c.mu.Lock()
		c.objects["StatefulSet/db"].SetOwnerReferences(owners)
		c.mu.Unlock()
		c.createClaim("StatefulSet/db")
		must(c.T, os.Remove(c.manifestPath("shop.yaml")))
		must(c.T, c.watcher.Remove(c.Context(), "shop", false))
		c.advanceClock(time.Second)
		if got := c.status("shop").Waiting; !strings.Contains(got, "Database full") || !strings.Contains(got, "PVC default/data") {
			c.Errorf("got %q, want the kept object and its PVC", got)
		}
		c.settle()
		c.wantHistory("-Database/empty")
		c.wantState("shop", "", "")
	})
}

func TestApplier_ScalesDownWithPVCsOnlyOnRequest(t *testing.T) {
	const autoscaler = "\n---\n{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: db}, spec: {maxReplicas: 2, scaleTargetRef: {kind: StatefulSet, name: db}}}"
	for name, test := range map[string]struct {
		scaledByHand                       bool
		version, manifest, state, replicas string
	}{
		"upgrade lowers them": {false, "3", statefulSet("replicas: 2"), Applied, "2"},
		"upgrade omits them":  {false, "3", statefulSet(""), Failing, "3"},
		"rollback":            {false, "1", statefulSet("replicas: 2"), Failing, "3"},
		"scaled up by hand":   {true, "3", statefulSet("replicas: 3"), Failing, "5"},
		"left to others":      {true, "3", statefulSet(""), Applied, "5"},
		"new autoscaler":      {true, "3", statefulSet("") + autoscaler, Failing, "5"},
	} {
		t.Run(name, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				c.install("shop.yaml", "# Package version: 2\n"+statefulSet("replicas: 3"))
				if test.scaledByHand {
					c.applyAs("kubectl", statefulSet("replicas: 5"), false)
				}
				c.install("shop.yaml", "# Package version: "+test.version+"\n"+test.manifest)
				c.wantState("shop", test.state, "")
				c.wantField("StatefulSet/db", "spec.replicas", test.replicas)
			})
		})
	}
}
