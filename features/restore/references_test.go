package restore

import (
	"net/netip"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
)

func TestPlan_NamesWhatARestoredObjectLacks(t *testing.T) {
	const pod, workload = "spec: {serviceAccountName: robot}", "spec: {template: {spec: {serviceAccountName: robot}}}"
	const setByUser = `managedFields: [{fieldsV1: {"f:spec": {"f:nodeName": {}}}}]`
	for _, c := range []struct{ name, saved, step, warning string }{
		{name: "a pod's ServiceAccount", saved: source("v1 Pod", "a", pod), step: "skip a", warning: "serviceaccount/robot"},
		{name: "a workload's ServiceAccount", saved: source("apps/v1 Deployment", "a", workload), step: "create a", warning: "serviceaccount/robot"},
		{name: "Node", saved: source("v1 Pod", "a, "+setByUser, "spec: {nodeName: gone}"), step: "skip a", warning: "node/gone"},
		{
			name: "ClusterRole", saved: source("rbac.authorization.k8s.io/v1 RoleBinding", "a", "roleRef: {kind: ClusterRole, name: gone}"),
			step: "create a", warning: "it grants nothing",
		},
		{
			name: "VolumeAttributesClass", saved: source("v1 PersistentVolumeClaim", "a", "spec: {volumeAttributesClassName: gone}"),
			step: "create a", warning: "volumeattributesclass.storage.k8s.io/gone",
		},
		{
			name: "ServiceCIDR", saved: source("v1 Service", "a", "spec: {clusterIP: 192.0.2.1, clusterIPs: [192.0.2.1]}"),
			step: "create a", warning: "192.0.2.1 is no longer available",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			live := stateOf(t, shop)
			live.serviceRanges = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
			plan := planFor(t, stateOf(t, shop, c.saved), live)
			empty := &Cluster{Mapper: meta.NewDefaultRESTMapper(nil)}
			if err := empty.checkReferences(t.Context(), plan); err != nil {
				t.Fatal(err)
			}
			wantStep(t, plan, c.step, c.warning)
		})
	}
}

func TestPlan_NamesOwnersThatHaveChanged(t *testing.T) {
	owned := source("v1 ConfigMap", "a, ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, uid: d}]", "")
	plan := planFor(t, stateOf(t, shop, owned), stateOf(t, shop, source("v1 ConfigMap", "a", "")))
	plan.noteChangedOwners()
	var preview strings.Builder
	plan.PrintPreview(&preview)
	if want := "its owners have changed"; !strings.Contains(preview.String(), want) {
		t.Errorf("got the plan %s, want the note %q", &preview, want)
	}
}

func TestNewPlan_PoliciesOfAddOnsPrecedeTheWorkloads(t *testing.T) {
	for _, kind := range []string{"kyverno.io/v1 Policy", "policies.kubewarden.io/v1 AdmissionPolicy"} {
		wantOrder(t, planFor(t, stateOf(t, shop, statefulSet, source(kind, "policy", "")), stateOf(t, shop)), "policy", "db")
	}
}
