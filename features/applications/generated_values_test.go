package applications

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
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

func (c *testCluster) password() string {
	encoded, _, _ := unstructured.NestedString(c.object("Secret/db").Object, "data", "password")
	password, _ := base64.StdEncoding.DecodeString(encoded)
	return string(password)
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
				var password string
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
					if password = cmp.Or(password, c.password()); password == "install2" || len(password) != len("install2") {
						c.Errorf("got the password %q, want the site's own", password)
					}
					c.wantPassword(password)
					c.wantField("Pod/p", "spec.args", "[v"+version+" --password="+password+"]")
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

func TestGeneratedValues_DeletedHookAndNextLeaderUseTheSamePassword(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		const packed = "PackedPassword1"
		c.writeChart("shop.yaml", "1", Chart{
			Generated: [][]byte{[]byte(packed)},
			Calls: map[Rendering][]generatedvalues.Call{
				ForInstall: {{Function: "randAlphaNum", Args: []generatedvalues.Values{{"15"}}, Results: generatedvalues.Values{packed}}},
			},
			Objects: []ChartObject{
				newHookObject("{apiVersion: v1, kind: ConfigMap, metadata: {name: setup}, data: {password: "+packed+"}}", "pre-install", 0, "hook-succeeded"),
				newHookObject(job("create-user"), "pre-install", 1),
				nonHookObject("", passwordSecret(packed)),
			},
		})
		c.syncDirectory()
		ofHook, _, _ := unstructured.NestedString(c.object("ConfigMap/setup").Object, "data", "password")
		if ofHook == packed || len(ofHook) != len(packed) {
			c.Errorf("got the password %q in the hook, want the site's own", ofHook)
		}
		c.setBeforeWriteHook(func(key string) error {
			if key == "Secret/db" {
				return errors.New("the API is down")
			}
			return nil
		})
		c.finishJob("create-user", "Complete")
		c.wantField("ConfigMap/setup", "data.password", "absent")
		c.stopLeader()
		c.setBeforeWriteHook(nil)
		c.startLeader()
		c.settle()
		c.wantPassword(ofHook)
		records, err := ListFrom(c.Context(), c.watcher.recordStore())
		must(c.T, err)
		if got := DrawnValues(records["shop"].secret.Data); len(got) != 1 || got[0] != ofHook {
			c.Errorf("got the drawn values %q, want %q", got, ofHook)
		}
	})
}

func TestGeneratedValues_SharedSecretOfAnEarlierPackageIsNotInstalled(t *testing.T) {
	key := func(letter string) string {
		return "-----BEGIN EC PRIVATE KEY-----\n" + strings.Repeat(letter, 64) + "\n-----END EC PRIVATE KEY-----\n"
	}
	hash := strings.Repeat("0a1b", 16)
	withHash := Chart{Generated: [][]byte{[]byte(hash)}, Objects: []ChartObject{nonHookObject("", passwordSecret(hash))}}
	withKey := Chart{Generated: [][]byte{}, Objects: []ChartObject{
		nonHookObject(ForInstall, passwordSecret(key("A"))), nonHookObject(ForUpgrade, passwordSecret(key("B"))),
	}}
	for _, c := range []struct {
		chart                         Chart
		installed, upgraded, warnings string
	}{
		{chart: withHash, installed: "original", upgraded: "original", warnings: "[]"},
		{chart: withKey, installed: key("C"), upgraded: key("B"), warnings: "pack the chart again"},
	} {
		withTestCluster(t, func(cluster *testCluster) {
			cluster.writeChart("shop.yaml", "1", c.chart)
			cluster.syncDirectory()
			cluster.wantState("shop", Failing, "same generated value in data.password: pack the chart again")
			cluster.wantHistory("")
		})
		withTestCluster(t, func(cluster *testCluster) {
			cluster.install("shop.yaml", passwordSecret(c.installed))
			cluster.writeChart("shop.yaml", "2", c.chart)
			cluster.syncDirectory()
			cluster.wantPassword(c.upgraded)
			if got := fmt.Sprint(cluster.status("shop").Warnings); !strings.Contains(got, c.warnings) {
				t.Errorf("got the warnings %s, want %s", got, c.warnings)
			}
		})
	}
}
