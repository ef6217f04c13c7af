package restorestate

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/store"
)

// clusterState returns a state of the cluster whose values were written after the given revision.
func clusterState(t *testing.T, cluster string, revision int64, values map[string]string) *store.Store {
	t.Helper()
	s := stateWithPod(t, cluster, revision, nil)
	for key, value := range values {
		if err := put(s, []byte(key), []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestCarryForward_KeepsNewerValuesOfTheSnapshot(t *testing.T) {
	const fencing, token = "/tripod/fencing/settings", systemSecretPrefix + "bootstrap-token-abcdef"
	for name, c := range map[string]struct{ cluster, wantSeries, wantToken string }{
		"an earlier snapshot was restored":  {"a", "snapshot", ""},
		"the cluster was initialized again": {"b", "replaced", "replaced"},
	} {
		restored := clusterState(t, "a", 200, map[string]string{admincredential.Key: "snapshot", fencing: "snapshot"})
		replaced := clusterState(t, c.cluster, 100, map[string]string{admincredential.Key: "replaced", token: "replaced"})
		if _, err := CarryForward(t.Context(), restored, replaced, restored.Revision(), Keyring{}); err != nil {
			t.Fatal(err)
		}
		for key, want := range map[string]string{admincredential.Key: c.wantSeries, token: c.wantToken, fencing: "snapshot"} {
			if got := string(getKey(restored, key).GetValue()); got != want {
				t.Errorf("%s: %s: got %q, want %q", name, key, got, want)
			}
		}
	}
}

func TestCarryForward_KeepsLaterDNSSettings(t *testing.T) {
	const key = "/tripod/dns"
	restored, replaced := clusterState(t, "a", 100, map[string]string{key: "old"}), clusterState(t, "a", 200, map[string]string{key: "new"})
	_, err := CarryForward(t.Context(), restored, replaced, restored.Revision(), Keyring{})
	if got := string(getKey(restored, key).GetValue()); err != nil || got != "new" {
		t.Errorf("got %q, %v, want the new settings", got, err)
	}
}

func TestInvalidate_CancelsPendingDetachment(t *testing.T) {
	const key = attachmentPrefix + "va"
	s, got := clusterState(t, "a", 0, map[string]string{nodePrefix + "n1": string(encodedNode(t, "n1")),
		key: `{"apiVersion":"storage.k8s.io/v1","kind":"VolumeAttachment","metadata":{"deletionTimestamp":"2020-02-02T00:00:00Z"},"spec":{"nodeName":"n1"}}`}), &storagev1.VolumeAttachment{}
	_, err := InvalidateAttachments(t.Context(), s, nil, "")
	if err != nil || !(&storageCodec{}).get(t.Context(), s, attachmentResource, key, got) || got.DeletionTimestamp != nil {
		t.Errorf("got %v, %v, want an attachment that is not being deleted", got, err)
	}
}

func TestKeepReadiness_PodOfRebootedNodeKeepsItsTraffic(t *testing.T) {
	const sliceKey = "/registry/endpointslices/shop/web"
	state := func(ready, address string) *store.Store {
		conditions := fmt.Sprintf(`"conditions":[{"type":"Ready","status":%q}]`, ready)
		return clusterState(t, "a", 0, map[string]string{
			nodePrefix + "n1": `{"apiVersion":"v1","kind":"Node","status":{` + conditions + `}}`,
			addressedPodKey:   fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","spec":{"nodeName":"n1"},"status":{%s,"podIPs":[{"ip":"10.244.1.2"},{"ip":%q}]}}`, conditions, address),
			sliceKey: `{"apiVersion":"discovery.k8s.io/v1","kind":"EndpointSlice","addressType":"IPv6",
				"metadata":{"labels":{"endpointslice.kubernetes.io/managed-by":"endpointslice-controller.k8s.io"}},
				"endpoints":[{"addresses":["fd00::2"],"conditions":{"ready":false},"targetRef":{"namespace":"shop","name":"p"}},
				{"addresses":["fd00::3"],"targetRef":{"namespace":"shop","name":"deleted"}}]}`,
		})
	}
	ctx, restored, replaced := t.Context(), state("False", "fd00::2"), state("True", "fd00::7")
	if err := errors.Join(KeepReadiness(ctx, restored, replaced, ""), UpdatePodAddresses(ctx, restored, replaced, "")); err != nil {
		t.Fatal(err)
	}
	c, node, slice := &storageCodec{}, &corev1.Node{}, &discoveryv1.EndpointSlice{}
	if !c.get(ctx, restored, nodeResource, nodePrefix+"n1", node) || !kubenode.IsReady(node) {
		t.Errorf("got the node conditions %v, want Ready", node.Status.Conditions)
	}
	if !c.get(ctx, restored, discoveryv1.Resource("endpointslices"), sliceKey, slice) || len(slice.Endpoints) != 1 ||
		slice.Endpoints[0].Addresses[0] != "fd00::7" || !*slice.Endpoints[0].Conditions.Ready {
		t.Errorf("got the endpoints %v, want only a ready one at fd00::7", slice.Endpoints)
	}
}

func TestRemoveStaleTaints_RepairedDevices(t *testing.T) {
	const rule = `{"apiVersion":"resource.k8s.io/v1beta2","kind":"DeviceTaintRule","spec":{"taint":{"effect":"NoExecute"}}}`
	const slice = `{"apiVersion":"resource.k8s.io/v1","kind":"ResourceSlice","spec":{"pool":{"name":"n1"},
		"devices":[{"name":"repaired","taints":[%s]},{"name":"broken","taints":[{"effect":"NoExecute"}]}]}}`
	const sliceKey, deletedRule, keptRule = resourceSlicePrefix + "s", deviceTaintRulePrefix + "deleted", deviceTaintRulePrefix + "kept"
	restored := clusterState(t, "a", 0, map[string]string{deletedRule: rule, keptRule: rule, sliceKey: fmt.Sprintf(slice, `{"effect":"NoExecute"}`)})
	removed, err := RemoveStaleTaints(t.Context(), restored, clusterState(t, "a", 0, map[string]string{keptRule: rule, sliceKey: fmt.Sprintf(slice, "")}), "")
	if want := []string{"DeviceTaintRule deleted", "device n1/repaired"}; err != nil || !slices.Equal(removed, want) || hasKey(restored, deletedRule) {
		t.Errorf("got %q, %v, want %q to be removed", removed, err, want)
	}
	got := &resourcev1.ResourceSlice{}
	if !(&storageCodec{}).get(t.Context(), restored, resourceSliceResource, sliceKey, got) || len(got.Spec.Devices[0].Taints) != 0 || len(got.Spec.Devices[1].Taints) != 1 {
		t.Errorf("got the devices %v, want a taint only on the broken one", got.Spec.Devices)
	}
}

func TestFindObjectsToReview_NamesNewerVolumes(t *testing.T) {
	restored := clusterState(t, "a", 0, map[string]string{volumePrefix + "old": "{}"})
	review, err := FindObjectsToReview(t.Context(), restored, clusterState(t, "a", 0, map[string]string{volumePrefix + "old": "{}", volumePrefix + "new": "{}"}), "")
	if want := []string{"new"}; err != nil || !slices.Equal(review.NewerVolumes, want) {
		t.Errorf("got %q, %v, want %q", review.NewerVolumes, err, want)
	}
}

func TestPreventDeviceEvictions_OnlyWithoutReplacedState(t *testing.T) {
	values := map[string]string{
		deviceTaintRulePrefix + "r": `{"apiVersion":"resource.k8s.io/v1beta2","kind":"DeviceTaintRule","spec":{"taint":{"effect":"NoExecute"}}}`,
		resourceSlicePrefix + "s": `{"apiVersion":"resource.k8s.io/v1","kind":"ResourceSlice","spec":{"pool":{"name":"n1"},
			"devices":[{"name":"healthy"},{"name":"gpu","taints":[{"effect":"NoExecute"}]}]}}`,
	}
	restored := clusterState(t, "a", 0, values)
	if got, err := PreventDeviceEvictions(t.Context(), restored, clusterState(t, "a", 0, values), ""); err != nil || len(got) > 0 {
		t.Errorf("got %q, %v, want confirmed taints to stay", got, err)
	}
	got, err := PreventDeviceEvictions(t.Context(), restored, nil, "")
	if want := []string{"DeviceTaintRule r", "device n1/gpu"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for key := range values {
		if stored := string(getKey(restored, key).GetValue()); !strings.Contains(stored, "NoSchedule") {
			t.Errorf("%s: got %q, want the effect NoSchedule", key, stored)
		}
	}
}

func TestRetainVolumeSnapshots_PendingDeletionWithoutReplacedState(t *testing.T) {
	const key, live, terminating = snapshotContentPrefix + "c", `{"uid":"u"}`, `{"uid":"u","deletionTimestamp":"2020-02-02T00:00:00Z"}`
	for _, c := range []struct {
		content, snapshot, namespace string
		want                         bool
	}{
		{live, live, live, false},
		{terminating, live, live, true},
		{live, terminating, live, true},
		{live, `{"uid":"other"}`, live, true},
		{live, live, terminating, true},
	} {
		restored := clusterState(t, "a", 0, map[string]string{
			namespacePrefix + "shop":                                   `{"apiVersion":"v1","kind":"Namespace","metadata":` + c.namespace + `}`,
			"/registry/snapshot.storage.k8s.io/volumesnapshots/shop/s": `{"metadata":` + c.snapshot + `}`,
			key: `{"apiVersion":"snapshot.storage.k8s.io/v1","kind":"VolumeSnapshotContent","metadata":` + c.content + `,
				"spec":{"deletionPolicy":"Delete","volumeSnapshotRef":{"namespace":"shop","name":"s","uid":"u"}}}`,
		})
		names, err := RetainVolumeSnapshots(t.Context(), restored, nil, "")
		if stored := string(getKey(restored, key).GetValue()); err != nil || (len(names) == 1) != c.want || strings.Contains(stored, "Retain") != c.want {
			t.Errorf("got %q, %v and %s, want %+v", names, err, stored, c)
		}
	}
}

func TestFindObjectsToReview_NamesBoundClaimsWithoutVolume(t *testing.T) {
	values := map[string]string{}
	for _, name := range []string{"kept", "lost"} {
		values[claimPrefix+"shop/"+name] = `{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{"namespace":"shop","name":"` + name +
			`"},"spec":{"volumeName":"` + name + `"},"status":{"phase":"Bound"}}`
	}
	review, err := FindObjectsToReview(t.Context(), clusterState(t, "a", 0, values), clusterState(t, "a", 0, map[string]string{volumePrefix + "kept": "{}"}), "")
	if want := []string{"shop/lost"}; err != nil || !slices.Equal(review.ClaimsWithoutVolume, want) {
		t.Errorf("got %q, %v, want %q", review.ClaimsWithoutVolume, err, want)
	}
}
