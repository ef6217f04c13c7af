package applications

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func nonHookObject(only Rendering, manifest string) ChartObject {
	objects, err := Parse([]byte(manifest))
	if err != nil {
		panic(err)
	}
	return ChartObject{Only: only, Object: objects[0]}
}

func newHookObject(manifest, events string, weight int, policies ...string) ChartObject {
	o := nonHookObject("", manifest)
	o.Hook = &Hook{Events: strings.Split(events, ","), Weight: weight, DeletePolicies: policies}
	return o
}

func job(name string) string {
	return "{apiVersion: batch/v1, kind: Job, metadata: {name: " + name + "}, spec: {template: t}}"
}

func (c *testCluster) writeChart(file, version string, chart Chart) {
	c.Helper()
	chart.Release, chart.Namespace = "shop", "default"
	document, err := chart.Document()
	must(c.T, err)
	text, err := Format([]*unstructured.Unstructured{document})
	must(c.T, err)
	c.writeManifestFile(file, string(WithVersion(text, version)))
}

func (c *testCluster) installChart(version string, objects ...ChartObject) {
	c.Helper()
	c.writeChart("shop.yaml", version, Chart{Objects: objects})
	c.syncDirectory()
}

// setCondition sets the only condition of an object, if it exists and has none.
func (c *testCluster) setCondition(key, condition string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.objects[key]
	if o == nil || o.Object["status"] != nil {
		return false
	}
	o.Object["status"] = map[string]any{"conditions": []any{map[string]any{"type": condition, "status": "True", "reason": "BackoffLimitExceeded"}}}
	return true
}

func (c *testCluster) finishJob(name, condition string) {
	c.Helper()
	if !c.setCondition("Job/"+name, condition) {
		c.Fatalf("got no running Job %s, want one; history: %s; status: %+v", name, c.takeHistory(), c.status("shop"))
	}
	c.settle()
}

// hooksForEveryEvent has a hook for each event, which its delete policy removes, and an object that says how it was rendered.
func hooksForEveryEvent(version string) (objects []ChartObject) {
	for _, operation := range []string{"install", "upgrade", "rollback", "delete"} {
		for _, event := range []string{"pre-" + operation, "post-" + operation} {
			objects = append(objects, newHookObject(configMap(event, ""), event, 0, hookSucceeded))
		}
	}
	return append(objects, nonHookObject(ForInstall, configMap("mode", "v: install")), nonHookObject(ForUpgrade, configMap("mode", "v: upgrade")), nonHookObject("", configMap("v"+version, "")))
}

func TestHooks_RunAtTheirEvents(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		around := func(operation, changes string) string {
			return fmt.Sprintf("+ConfigMap/pre-%s -ConfigMap/pre-%[1]s %s +ConfigMap/post-%[1]s -ConfigMap/post-%[1]s", operation, changes)
		}
		for _, step := range []struct{ version, history, mode string }{
			{"9", around("install", "+ConfigMap/mode +ConfigMap/v9"), "install"},
			{"9", "", "install"}, // as on a second peer
			{"10", around("upgrade", "+ConfigMap/v10 -ConfigMap/v9"), "upgrade"},
			{"11", around("upgrade", "+ConfigMap/v11 -ConfigMap/v10"), "upgrade"},
			{"10", around("rollback", "+ConfigMap/v10 -ConfigMap/v11"), "upgrade"},
			{"9", around("rollback", "+ConfigMap/v9 -ConfigMap/v10"), "install"},
		} {
			c.installChart(step.version, hooksForEveryEvent(step.version)...)
			c.wantHistory(step.history)
			c.wantField("ConfigMap/mode", "data.v", step.mode)
			if s := c.status("shop"); s.State != Applied || s.Version != step.version {
				c.Errorf("got %+v, want version %s applied", s, step.version)
			}
		}
		c.uninstall("shop.yaml")
		c.wantHistory(around("delete", "-ConfigMap/v9 -ConfigMap/mode"))
		c.wantState("shop", "", "")
	})
}

func TestHooks_OrderAndDeletePolicies(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		const events = "pre-install,pre-upgrade"
		chart := []ChartObject{nonHookObject("", configMap("main", "")), nonHookObject("", namespace("")),
			newHookObject(job("b"), events, 5), newHookObject(job("a"), events, 5, hookSucceeded), newHookObject(configMap("rbac", ""), events, -1, hookSucceeded)}
		c.installChart("1", chart...)
		c.wantHistory("+Namespace/shop +ConfigMap/rbac +Job/a")
		if s := c.status("shop"); s.State != Applying || !strings.Contains(s.Waiting, "pre-install hook Job a") {
			c.Errorf("got %+v, want it to wait for Job a", s)
		}
		c.finishJob("a", "Complete")
		c.wantHistory("+Job/b")
		c.finishJob("b", "Complete")
		c.wantHistory("-Job/a -ConfigMap/rbac +ConfigMap/main")

		c.installChart("2", chart...)
		c.finishJob("a", "Complete")
		c.wantHistory("+ConfigMap/rbac +Job/a -Job/b +Job/b")
	})
}

func TestHooks_FailureStopsUntilRetried(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		chart := []ChartObject{nonHookObject("", configMap("main", "")), newHookObject(job("seed"), "pre-install", 0),
			newHookObject(configMap("rbac", ""), "post-install", 0, hookSucceeded), newHookObject(job("check"), "post-install", 1, hookFailed)}
		c.installChart("1", chart...)
		c.finishJob("seed", "Complete")
		c.finishJob("check", "Failed")
		c.stopLeader()
		c.startLeader()
		c.advanceClock(time.Hour)
		c.wantHistory("+Job/seed +ConfigMap/main +ConfigMap/rbac +Job/check -Job/check -ConfigMap/rbac")
		c.wantState("shop", Failing, "post-install hook Job check failed: BackoffLimitExceeded")
		if got := c.status("shop").FailedHook; got != "post-install" {
			c.Errorf("failed hook: got %q, want post-install", got)
		}
		c.installChart("1", chart...)
		c.finishJob("check", "Complete")
		c.wantHistory("+ConfigMap/rbac +Job/check -ConfigMap/rbac")
		c.wantState("shop", Applied, "")
	})
}

func TestHooks_FailedPreUpgradeChangesNothing(t *testing.T) {
	for want, fail := range map[string]func(c *testCluster){
		"BackoffLimitExceeded": func(c *testCluster) { c.finishJob("migrate", "Failed") },
		"did not finish":       func(c *testCluster) { c.advanceClock(DefaultHookTimeout) },
		"was deleted":          func(c *testCluster) { c.applyAs("kubectl", job("migrate"), true); c.settle() },
	} {
		t.Run(want, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				c.installChart("1", hooksForEveryEvent("1")...)
				c.installChart("2", append(hooksForEveryEvent("2"), newHookObject(job("migrate"), "pre-upgrade", 1))...)
				fail(c)
				c.wantState("shop", Failing, want)
				c.wantField("ConfigMap/mode", "data.v", "install")
				c.takeHistory()
				c.installChart("1", hooksForEveryEvent("1")...)
				c.wantHistory("+ConfigMap/pre-rollback -ConfigMap/pre-rollback +ConfigMap/post-rollback -ConfigMap/post-rollback")
			})
		})
	}
}

// The leader loses its term at each write of an installation in turn.
func TestHooks_LeaderChangeNeitherSkipsNorRepeats(t *testing.T) {
	const want = "+ConfigMap/rbac +Job/a -Job/a -ConfigMap/rbac +ConfigMap/main +Job/b -Job/b"
	for cut, reached := 1, true; reached; cut++ {
		withTestCluster(t, func(c *testCluster) {
			c.stopLeader()
			c.writeChart("shop.yaml", "1", Chart{Objects: []ChartObject{nonHookObject("", configMap("main", "")), newHookObject(configMap("rbac", ""), "pre-install", 0, hookSucceeded),
				newHookObject(job("a"), "pre-install", 1, hookSucceeded), newHookObject(job("b"), "post-install", 0, hookSucceeded)}})
			must(c.T, c.watcher.SyncAll(c.Context()))
			writes := 0
			c.setBeforeWriteHook(func(string) error {
				if writes++; writes >= cut {
					return errors.New("not the leader")
				}
				return nil
			})
			for range 2 {
				c.startLeader()
				for range 3 {
					c.advanceClock(3 * time.Second)
					c.setCondition("Job/a", "Complete")
					c.setCondition("Job/b", "Complete")
				}
				c.stopLeader()
				c.setBeforeWriteHook(nil)
			}
			reached = writes >= cut
			if got, s := c.takeHistory(), c.status("shop"); got != want || s.State != Applied {
				c.Errorf("term ended at write %d: got %q and %+v, want %q and applied", cut, got, s, want)
			}
		})
	}
}

func TestHooks_TTLStartsAfterOutcomeIsStored(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installChart("1", newHookObject(strings.Replace(job("a"), "spec: {", "spec: {ttlSecondsAfterFinished: 0, ", 1), "post-install", 0))
		c.wantField("Job/a", "spec.ttlSecondsAfterFinished", "<nil>")
		c.finishJob("a", "Complete")
		c.wantField("Job/a", "spec.ttlSecondsAfterFinished", "0")
	})
}

func TestHooks_NewVersionWaitsForRunningHook(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installChart("1", nonHookObject("", configMap("main", "")))
		c.installChart("2", newHookObject(job("migrate"), "pre-upgrade", 0))
		c.installChart("3", newHookObject(job("migrate"), "pre-upgrade", 0))
		c.wantHistory("+ConfigMap/main +Job/migrate")
		c.finishJob("migrate", "Complete")
		c.wantHistory("-Job/migrate +Job/migrate")
	})
}

func TestHooks_FailedPreDeleteKeepsApplication(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		chart := append(hooksForEveryEvent("1"), newHookObject(job("bye"), "pre-delete", -1))
		c.installChart("1", chart...)
		c.takeHistory()
		c.uninstall("shop.yaml")
		c.finishJob("bye", "Failed")
		c.wantState("shop", Failing, "--no-hooks")
		c.installChart("1", chart...) // as dpkg does with abort-remove
		c.wantState("shop", Applied, "")
		c.wantHistory("+Job/bye")

		c.uninstall("shop.yaml")
		c.finishJob("bye", "Failed")
		must(c.T, c.watcher.Remove(c.Context(), "shop", false))
		c.settle()
		c.wantHistory("-Job/bye +Job/bye -Job/bye +Job/bye")
		must(c.T, c.watcher.Remove(c.Context(), "shop", true))
		c.settle()
		c.wantHistory("-ConfigMap/v1 -ConfigMap/mode")
		c.wantState("shop", "", "")
	})
}

func TestHooks_NotRunWhenInstallIsRejected(t *testing.T) {
	for _, foreign := range []string{"mode", "post-install"} {
		withTestCluster(t, func(c *testCluster) {
			c.applyAs("helm", configMap(foreign, ""), false)
			c.installChart("1", hooksForEveryEvent("1")...)
			c.wantState("shop", Failing, "belong to no application")
			c.uninstall("shop.yaml")
			c.wantHistory("")
		})
	}
}

func TestHooks_RenamedPackageIsNotUninstalled(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installChart("1", hooksForEveryEvent("1")...)
		c.takeHistory()
		must(c.T, os.Rename(c.manifestPath("shop.yaml"), c.manifestPath("store.yaml")))
		c.syncDirectory()
		c.wantHistory("")
		c.wantState("store", Applied, "")
		c.wantState("shop", "", "")
	})
}

func TestChart_CRDsAreCreatedOnce(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		const key = "CustomResourceDefinition/ws"
		install := func(version string) {
			crd := nonHookObject("", "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: ws}, spec: {v: '"+version+"'}}")
			c.writeChart("shop.yaml", version, Chart{CRDs: []*unstructured.Unstructured{crd.Object}, Objects: []ChartObject{newHookObject(configMap("hook", ""), "pre-install", 0)}})
			c.syncDirectory()
		}
		install("2")
		c.wantHistory("+" + key)
		c.setCondition(key, "Established")
		c.settle()
		install("3")
		install("1")
		c.uninstall("shop.yaml")
		c.wantHistory("+ConfigMap/hook")
		c.wantField(key, "spec.v", "2")
	})
}

func TestChart_WithoutUpgradeRenderingRefusesUpgrade(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		for version, state := range []string{Applied, Failing} {
			c.writeChart("shop.yaml", fmt.Sprint(version), Chart{UpgradeError: "give the password", Objects: []ChartObject{nonHookObject("", configMap("db", fmt.Sprintf("password: p%d", version)))}})
			c.syncDirectory()
			c.wantState("shop", state, "")
		}
		c.wantField("ConfigMap/db", "data.password", "p0")
	})
}

func TestChart_UpgradesPackageOfFormat1(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installFormat1("shop", configMap("main", ""), configMap("password", ""), job("migrate"))
		c.installChart("2", nonHookObject("", configMap("main", "")), newHookObject(configMap("password", ""), "pre-install", 0), newHookObject(job("migrate"), "pre-upgrade", 0))

		// A peer of that release rewrites the record without the fields that it does not know.
		c.stopLeader()
		secrets := c.kube.CoreV1().Secrets(metav1.NamespaceSystem)
		records, err := List(c.Context(), c.kube.CoreV1())
		must(c.T, err)
		r := records["shop"]
		r.secret.Data["record"] = fmt.Appendf(nil, `{"stamp": %q, "holders": {"1": %[1]q}, "objects": [{"kind": "ConfigMap", "name": "password"}]}`, r.Stamp)
		_, err = secrets.Update(c.Context(), r.secret, metav1.UpdateOptions{})
		must(c.T, err)
		c.startLeader()

		c.finishJob("migrate", "Complete")
		c.wantHistory("-Job/migrate +Job/migrate")
		c.wantState("shop", Applied, "")
	})
}

func TestManifestWatcher_InstallLeavesOtherEntriesAlone(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("notes.yaml", configMap("notes", ""))
		must(c.T, os.Rename(c.manifestPath("notes.yaml"), c.manifestPath("notes.yaml~"))) // An editor is saving it.
		c.writeManifestFile("shop.yaml", configMap("shop", ""))
		must(c.T, c.watcher.Install(c.Context(), "shop"))
		c.settle()
		c.wantHistory("+ConfigMap/notes +ConfigMap/shop")
	})
}

func TestHooks_FailedInstallationIsUpgradedOnceItsObjectsExist(t *testing.T) {
	for event, want := range map[string]string{"pre-install": "install", "post-install": "upgrade"} {
		withTestCluster(t, func(c *testCluster) {
			c.installChart("1", append(hooksForEveryEvent("1"), newHookObject(job("check"), event, 1))...)
			c.finishJob("check", "Failed")
			c.takeHistory()
			c.installChart("2", hooksForEveryEvent("2")...)
			if got := c.takeHistory(); !strings.HasPrefix(got, "+ConfigMap/pre-"+want) {
				c.Errorf("after a failed %s hook: got %q, want the pre-%s hook first", event, got, want)
			}
			c.wantField("ConfigMap/mode", "data.v", want)
		})
	}
}

func TestUpgrade_ExemptsTheNamespaceBeforeItsHooks(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		namespace := func(labels string) ChartObject {
			return nonHookObject("", "{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {"+labels+"}}}")
		}
		c.installChart("1", namespace(""))
		c.installChart("2", namespace("pod-security.kubernetes.io/enforce: privileged"), newHookObject(job("migrate"), "pre-upgrade", 0))
		c.wantHistory("+Namespace/shop +Job/migrate")
		c.wantField("Namespace/shop", "metadata.labels", "map[pod-security.kubernetes.io/enforce:privileged]")
	})
}
