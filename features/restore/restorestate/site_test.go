package restorestate

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	storagevolume "k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestReplaceHosts_DecidesForEachPVC(t *testing.T) {
	values, set := map[string][]byte{}, sitebackup.Set{ID: "one"}
	for outcome, driver := range map[sitebackup.Outcome]string{sitebackup.Saved: disks.Driver, sitebackup.Excluded: disks.Driver, sitebackup.Failed: disks.Driver, sitebackup.Unsupported: "nfs"} {
		name := string(outcome)
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}}
		pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: driver}
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)}}
		restoreclaim.SetSource(claim, "earlier", "old-node")
		claim.Spec.VolumeName, claim.Status.Phase, claim.Annotations[storagevolume.AnnBindCompleted] = name, corev1.ClaimBound, "yes"
		values[volumePrefix+name], values[claimPrefix+"shop/"+name] = encodeObject(t, pv), encodeObject(t, claim)
		set.Volumes = append(set.Volumes, sitebackup.Volume{UID: name, VolumeResult: sitebackup.VolumeResult{Outcome: outcome}})
	}
	s := newStoreWithValues(t, values)
	got, err := ReplaceHosts(t.Context(), s, set, Keyring{})
	if want := "{[shop/saved] [] [shop/excluded] [shop/failed] [shop/unsupported] false}"; err != nil || fmt.Sprint(got) != want || !hasKey(s, volumePrefix+"unsupported") {
		t.Fatalf("got %v, %v, want %s, and the other driver's PV", got, err, want)
	}
	var record sitebackup.Restore
	if err := json.Unmarshal(getKey(s, sitebackup.RestoresPrefix+"shop/saved").Value, &record); err != nil || record.Set != "one" {
		t.Fatalf("got %+v, %v, want a restore from the set", record, err)
	}
	var status sitebackup.VolumeStatus
	if err := json.Unmarshal(getKey(s, sitebackup.VolumesPrefix+"shop/saved").Value, &status); err != nil || status.LastGoodSet != "one" {
		t.Errorf("got %+v, %v, want the restored set as the last good one", status, err)
	}
	for name, token := range map[string]string{"saved": record.Token, "excluded": "", "failed": restoreclaim.MissingData} {
		claim := &corev1.PersistentVolumeClaim{}
		new(storageCodec).get(t.Context(), s, claimResource, claimPrefix+"shop/"+name, claim)
		if restoreclaim.Token(claim) != token || claim.Spec.VolumeName != "" || claim.Status.Phase != corev1.ClaimPending || len(claim.Annotations) != 1 || claim.Annotations[restoreclaim.AttemptAnnotation] == "" || hasKey(s, volumePrefix+name) {
			t.Errorf("got %v, want a pending PVC with token %q, a new volume name and no PV", claim, token)
		}
	}
}

func TestReplaceHosts_ListsUnfinishedRestores(t *testing.T) {
	values := map[string][]byte{sitebackup.RestoresPrefix + "shop/waiting": []byte(`{"token": "earlier", "set": "older"}`)}
	for name, token := range map[string]string{"waiting": "earlier", "lacking": restoreclaim.MissingData, "new": ""} {
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name)}}
		if token != "" {
			restoreclaim.SetSource(claim, token, "")
		}
		values[claimPrefix+"shop/"+name] = encodeObject(t, claim)
	}
	got, err := ReplaceHosts(t.Context(), newStoreWithValues(t, values), sitebackup.Set{ID: "one"}, Keyring{})
	if err != nil || !slices.Equal(got.Resumed, []string{"shop/waiting from set older"}) || !slices.Equal(got.Pending, []string{"shop/lacking"}) {
		t.Errorf("got %+v, %v, want shop/waiting resumed and shop/lacking pending", got, err)
	}
}

func TestReplaceHosts_RemovesNodesAndTheirPods(t *testing.T) {
	pod := func(name string, policy corev1.RestartPolicy, phase corev1.PodPhase, owners ...metav1.OwnerReference) []byte {
		return encodeObject(t, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, OwnerReferences: owners},
			Spec:       corev1.PodSpec{NodeName: "old", RestartPolicy: policy}, Status: corev1.PodStatus{Phase: phase},
		})
	}
	s := newStoreWithValues(t, map[string][]byte{
		nodePrefix + "old":       encodedNode(t, "old"),
		podPrefix + "shop/owned": pod("owned", corev1.RestartPolicyAlways, corev1.PodRunning, metav1.OwnerReference{Controller: new(true)}),
		podPrefix + "shop/bare":  pod("bare", corev1.RestartPolicyAlways, corev1.PodRunning),
		podPrefix + "shop/once":  pod("once", corev1.RestartPolicyNever, corev1.PodRunning),
		podPrefix + "shop/done":  pod("done", corev1.RestartPolicyNever, corev1.PodSucceeded),
	})
	if _, err := ReplaceHosts(t.Context(), s, sitebackup.Set{}, Keyring{}); err != nil || hasKey(s, nodePrefix+"old") || hasKey(s, podPrefix+"shop/owned") {
		t.Fatalf("got %v, want the Node and the owned pod removed", err)
	}
	if bare := new(corev1.Pod); !new(storageCodec).get(t.Context(), s, podResource, podPrefix+"shop/bare", bare) || bare.Spec.NodeName != "" {
		t.Errorf("got %v, want an unscheduled pod", bare)
	}
	if held, err := PreventReruns(t.Context(), s, nil, "", time.Now()); err != nil || !slices.Equal(held.GatedPods, []string{"shop/once"}) {
		t.Errorf("got %+v, %v, want only shop/once held back", held, err)
	}
}

func TestReplaceHosts_FailsOnUnreadablePVC(t *testing.T) {
	if _, err := ReplaceHosts(t.Context(), newStoreWithValues(t, map[string][]byte{claimPrefix + "shop/data": []byte("damaged")}), sitebackup.Set{}, Keyring{}); err == nil {
		t.Error("got no error, want the restore to stop")
	}
}

func TestReplaceHosts_RemovesMachinesAndLocalSnapshots(t *testing.T) {
	const machineKey, header = "/registry/tripod.dev/machines/old", `{"apiVersion":"snapshot.storage.k8s.io/v1",`
	values := map[string][]byte{machineKey: []byte("{}")}
	for name, driver := range map[string]string{"local": disks.Driver, "other": "nfs"} {
		values[volumeSnapshotPrefix+"shop/"+name] = []byte(header + `"kind":"VolumeSnapshot","metadata":{"uid":"1"}}`)
		values[snapshotContentPrefix+name] = fmt.Appendf(nil, header+`"kind":"VolumeSnapshotContent","spec":{"driver":%q,"volumeSnapshotRef":{"namespace":"shop","name":%q,"uid":"1"}}}`, driver, name)
	}
	s := newStoreWithValues(t, values)
	if _, err := ReplaceHosts(t.Context(), s, sitebackup.Set{}, Keyring{}); err != nil {
		t.Fatal(err)
	}
	for key := range values {
		if got, want := hasKey(s, key), path.Base(key) == "other"; got != want {
			t.Errorf("%s: got kept=%v, want %v", key, got, want)
		}
	}
}

func TestApplicationManifests_ReturnsInstalledApplications(t *testing.T) {
	var compressed bytes.Buffer
	z := gzip.NewWriter(&compressed)
	_, err := z.Write([]byte("text"))
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	values := map[string][]byte{applicationPrefix + recordNamePrefix + "damaged": []byte("damaged")}
	for name, record := range map[string]string{"application-web": `{"stamp":"1"}`, "application-removed": "{}"} {
		data := map[string][]byte{"record": []byte(record), "manifests": compressed.Bytes()}
		values[systemSecretPrefix+name] = encodeObject(t, &corev1.Secret{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, ObjectMeta: metav1.ObjectMeta{Name: name}, Data: data})
	}
	if got, err := ApplicationManifests(t.Context(), newStoreWithValues(t, values), Keyring{}); err == nil || len(got) != 1 || string(got["web"]) != "text" {
		t.Errorf("got %q, %v, want the manifests of web, and an error for the damaged record", got, err)
	}
}

func TestReplaceHosts_KeepsFencingWithoutTheOldHosts(t *testing.T) {
	for key, want := range map[string]bool{
		"/tripod/fencing/settings": true, "/tripod/fencing/lease-time": true,
		"/tripod/fencing/leases/old": false, "/registry/masterleases/192.0.2.1": false,
	} {
		s := newStoreWithValues(t, map[string][]byte{key: []byte("{}")})
		if _, err := ReplaceHosts(t.Context(), s, sitebackup.Set{}, Keyring{}); err != nil || hasKey(s, key) != want {
			t.Errorf("%s: got kept=%t and %v, want kept=%t", key, hasKey(s, key), err, want)
		}
	}
}
