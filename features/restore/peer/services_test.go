package peer_test

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/features/restore"
)

func TestRestore_ServiceThatNeedsMoreThanItsManifest(t *testing.T) {
	c := sharedCluster(t)
	service := ref{Kind: "Service", Name: "a"}
	const ports = "ports: [{name: t, port: 53, nodePort: 30060}]"
	for _, test := range []struct {
		name, spec, patchBeforeSnapshot string
		// laterSpec is empty if the Service stays deleted.
		laterSpec, takenPort string
		// wantWarning is empty if the Service must come back as it was.
		wantWarning string
	}{
		{
			name: "one node port for two port numbers", spec: "type: NodePort, " + ports,
			patchBeforeSnapshot: `[{"op": "add", "path": "/spec/ports/-", "value": {"name": "u", "port": 54, "protocol": "UDP", "nodePort": 30060}}]`,
		},
		{
			name: "a revert gets the old addresses", laterSpec: "type: ExternalName, externalName: example.com",
			spec: "type: LoadBalancer, externalTrafficPolicy: Local, healthCheckNodePort: 30061, " + ports,
		},
		{
			name: "a revert to a port that is taken", spec: "type: NodePort, " + ports, takenPort: "30060",
			laterSpec: "type: ExternalName, externalName: example.com", wantWarning: "its node port 30060 is no longer available",
		},
		{name: "a revert of a headless Service", spec: "ports: [{port: 53}]", laterSpec: "clusterIP: None", wantWarning: "cannot be reverted in place"},
	} {
		t.Run(test.name, func(t *testing.T) {
			name := c.newNamespaceName()
			source := func(spec string) string {
				return fmt.Sprintf("{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {%s}}", spec)
			}
			c.createForTest(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+name+"}}")
			c.createForTest(t, name, source(test.spec))
			if test.patchBeforeSnapshot != "" {
				_, err := c.resource(t, "Service", name).Patch(t.Context(), "a", types.JSONPatchType, []byte(test.patchBeforeSnapshot), metav1.PatchOptions{})
				must(t, err)
			}
			saved, snapshot := c.settle(t, name), c.save(t, name)
			c.delete(t, name, service, background)
			c.awaitGone(t, name, service)
			if test.laterSpec != "" {
				must(t, c.create(t, parse(t, name, source(test.laterSpec))))
			}
			if test.takenPort != "" {
				c.createForTest(t, "other", source("type: NodePort, ports: [{port: 80, nodePort: "+test.takenPort+"}]"))
			}
			api, plan, err := c.plan(t, snapshot, restore.Options{})
			must(t, err)
			must(t, api.Apply(t.Context(), plan, func(*restore.Step, bool) {}))
			if len(plan.Steps) != 1 || !strings.Contains(plan.Steps[0].Warning, test.wantWarning) {
				t.Fatalf("got %d steps, want one with the warning %q", len(plan.Steps), test.wantWarning)
			}
			if got := differingPaths(flatten(saved[service]), flatten(c.settle(t, name)[service])); test.wantWarning == "" && len(got) > 0 {
				t.Errorf("got differences in %v, want none", got)
			}
		})
	}
}

func TestRestore_BringsBackWhatABarePodControlsAndNamesAMissingClass(t *testing.T) {
	c := sharedCluster(t)
	name := c.newNamespaceName()
	c.createForTest(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+name+"}}")
	c.settle(t, name)
	pod := c.createForTest(t, name, "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: c, image: web}]}}")
	settings := c.createForTest(t, name, fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a,
		ownerReferences: [{apiVersion: v1, kind: Pod, name: a, uid: %s, controller: true}]}}`, pod.GetUID()))
	workload := c.createForTest(t, name, strings.Replace(deployment("a"), "spec: {containers", "spec: {priorityClassName: missing, containers", 1))
	snapshot := c.save(t, name)
	c.delete(t, name, refOf(settings), background)
	c.delete(t, name, refOf(workload), background)
	api, plan, err := c.plan(t, snapshot, restore.Options{})
	must(t, err)
	must(t, api.Apply(t.Context(), plan, func(*restore.Step, bool) {}))
	if got := c.get(t, name, refOf(settings)); got == nil || !metav1.IsControlledBy(got, pod) {
		t.Errorf("got %v, want the ConfigMap with its owner", got)
	}
	var preview strings.Builder
	plan.PrintPreview(&preview)
	if want := "priorityclass.scheduling.k8s.io/missing is missing"; !strings.Contains(preview.String(), want) {
		t.Errorf("got the plan %s, want the warning %q", &preview, want)
	}
}
