package applications

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

// passwordChart has a generated password in a Secret, and a copy of it in a pod. Each rendering has another one.
func passwordChart(version string, hook *Hook) (chart Chart) {
	for _, rendering := range []Rendering{ForInstall, ForUpgrade} {
		password := string(rendering) + version
		secret := nonHookObject(rendering, "{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: "+password+"}}")
		secret.Hook = hook
		chart.Objects = append(chart.Objects, secret, nonHookObject(rendering, "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {args: [v"+version+", '--password="+password+"']}}"))
		chart.Generated = append(chart.Generated, []byte(password))
	}
	return chart
}

func passwordSecret(password string) string {
	return "{apiVersion: v1, kind: Secret, metadata: {name: db}, data: {password: " + base64.StdEncoding.EncodeToString([]byte(password)) + "}}"
}

func (c *testCluster) wantPassword(password string) {
	c.Helper()
	c.wantState("shop", Applied, "")
	c.wantField("Secret/db", "data.password", base64.StdEncoding.EncodeToString([]byte(password)))
}

func TestGeneratedValues_SurviveUpgradeRollbackAndRemoval(t *testing.T) {
	for _, hook := range []*Hook{nil, {Events: []string{"pre-install"}}, {Events: []string{"pre-install", "pre-upgrade", "pre-rollback"}}} {
		for _, listsValues := range []bool{true, false} {
			withTestCluster(t, func(c *testCluster) {
				for _, version := range []string{"2", "3", "3", "1", "4"} {
					if version == "4" {
						c.uninstall("shop.yaml")
					}
					chart := passwordChart(version, hook)
					if !listsValues {
						chart.Generated = nil
					}
					c.writeChart("shop.yaml", version, chart)
					c.syncDirectory()
					c.wantPassword("install2")
					c.wantField("Pod/p", "spec.args", "[v"+version+" --password=install2]")
				}
				c.wantHistory("+Secret/db +Pod/p -Pod/p +Pod/p")
			})
		}
	}
}

func TestGeneratedValues_PackagesOfFormat1AndGivenValues(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installFormat1("shop", passwordSecret("original"))
		c.writeChart("shop.yaml", "3", passwordChart("3", nil))
		c.syncDirectory()
		c.wantPassword("original")
		for range 2 {
			c.install("shop.yaml", "# Package version: 2\n"+passwordSecret("another-package"))
			c.wantPassword("original")
		}
		c.install("shop.yaml", "# Package version: 4\n"+passwordSecret("given"))
		c.wantPassword("given")
		if got := fmt.Sprint(c.status("shop").Warnings); !strings.Contains(got, "data.password") {
			c.Errorf("got the warnings %s, want one about data.password", got)
		}
	})
}

func TestGeneratedValues_UnknownPlaceChangesNothing(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", passwordSecret("key original"))
		c.writeChart("shop.yaml", "2", Chart{UpgradeError: needsGeneratedValues, Generated: [][]byte{[]byte("generated")}, Objects: []ChartObject{
			nonHookObject("", passwordSecret("password: generated")), newHookObject(job("migrate"), "pre-upgrade", 0),
		}})
		c.syncDirectory()
		c.wantState("shop", Failing, "cannot be found")
		c.wantHistory("+Secret/db")
	})
}

func TestGeneratedValues_RemovalKeepsSecretThatAnEarlierReleaseApplied(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installChart("1", passwordChart("1", nil).Objects...)
		c.mu.Lock()
		c.objects["Secret/db"].SetAnnotations(map[string]string{Annotation: "shop"})
		c.mu.Unlock()
		c.uninstall("shop.yaml")
		c.wantHistory("+Secret/db +Pod/p -Pod/p")
		c.wantState("shop", "", "")
	})
}

func TestGeneratedValues_HookWithoutAPlaceForItsValueFails(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		hook := &Hook{Events: []string{"pre-install", "pre-upgrade"}}
		c.writeChart("shop.yaml", "1", passwordChart("1", hook))
		c.syncDirectory()
		chart := passwordChart("2", hook)
		chart.Objects[2] = nonHookObject(ForUpgrade, "{apiVersion: v1, kind: Secret, metadata: {name: db}, data: [], stringData: []}")
		chart.Objects[2].Hook = hook
		c.writeChart("shop.yaml", "2", chart)
		c.syncDirectory()
		c.wantState("shop", Failing, "pre-upgrade hook Secret db: cannot keep")
	})
}
