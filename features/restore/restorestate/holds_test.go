package restorestate

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/restorehold"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

// writerSpec has a database that writes to the volume, and a sidecar that only reads it.
func writerSpec(volume corev1.VolumeSource, image, sidecar string) corev1.PodSpec {
	return corev1.PodSpec{
		RestartPolicy: corev1.RestartPolicyAlways,
		Volumes:       []corev1.Volume{{Name: "data", VolumeSource: volume}},
		Containers: []corev1.Container{
			{Name: "db", Image: image, VolumeMounts: []corev1.VolumeMount{{Name: "data"}}},
			{Name: "metrics", Image: sidecar, VolumeMounts: []corev1.VolumeMount{{Name: "data", ReadOnly: true}}},
		},
	}
}

func claimSource(name string) corev1.VolumeSource {
	return corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}
}

// addWorkload adds a workload of a kind, and its pod unless the UID is empty. It returns the pod.
func (o objects) addWorkload(kind, uid, node string, spec corev1.PodSpec) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: inShop("db-0"), Spec: spec}
	pod.UID, pod.Spec.NodeName = types.UID(uid), node
	template := corev1.PodTemplateSpec{Spec: spec}
	switch kind {
	case "StatefulSet":
		set := &appsv1.StatefulSet{ObjectMeta: inShop("db"), Spec: appsv1.StatefulSetSpec{Template: template}}
		if spec.Volumes[0].PersistentVolumeClaim != nil {
			set.Spec.Template.Spec.Volumes, set.Spec.VolumeClaimTemplates = nil, []corev1.PersistentVolumeClaim{{ObjectMeta: metav1.ObjectMeta{Name: "data"}}}
		}
		o["/registry/statefulsets/shop/db"] = set
	case "ReplicaSet":
		pod.Name = "db-" + uid
		o["/registry/deployments/shop/db"] = &appsv1.Deployment{ObjectMeta: inShop("db"), Spec: appsv1.DeploymentSpec{Template: template}}
	}
	if kind != "" {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: kind, Name: "db", Controller: new(true)}}
	}
	if uid != "" {
		o[podPrefix+"shop/"+pod.Name] = pod
	}
	if node != "" {
		o[nodePrefix+node] = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}}
	}
	return pod
}

func holdsAndPods(t *testing.T, s *store.Store) (holds []restorehold.Hold, pods []*corev1.Pod) {
	c, namespace := &storageCodec{}, &corev1.Namespace{}
	err := forEachObject(t.Context(), c, s, podResource, func(_ *mvccpb.KeyValue, pod *corev1.Pod) error {
		pods = append(pods, pod)
		return nil
	})
	if err != nil || !c.get(t.Context(), s, namespaceResource, namespacePrefix+"shop", namespace) {
		t.Fatalf("cannot read the restored state: %v", err)
	}
	return restorehold.Of(namespace), pods
}

func TestProperty_HoldPods_NoSecondWriterAndNoOlderVersion(t *testing.T) {
	property.Check(t, 1000, func(rt *rapid.T) {
		kind := rapid.SampledFrom([]string{"StatefulSet", "ReplicaSet", "Cluster", ""}).Draw(rt, "owner")
		storage := rapid.SampledFrom([]string{"shared", "local", "inline"}).Draw(rt, "storage")
		volume, old := claimSource("data-db-0"), objects{}
		old.bind("data-db-0", "claim", "pv")
		switch storage {
		case "local":
			old[volumePrefix+"pv"].(*corev1.PersistentVolume).Spec.Local = &corev1.LocalVolumeSource{}
		case "inline":
			volume = corev1.VolumeSource{NFS: &corev1.NFSVolumeSource{Server: "nas", Path: "/db"}}
		}
		current := maps.Clone(old)
		oldUID, oldNode := rapid.SampledFrom([]string{"first", ""}).Draw(rt, "old pod"), rapid.SampledFrom([]string{"n1", ""}).Draw(rt, "old node")
		uid, node := rapid.SampledFrom([]string{"first", "second", ""}).Draw(rt, "pod"), rapid.SampledFrom([]string{"n1", "n2", ""}).Draw(rt, "node")
		image, sidecar := rapid.SampledFrom([]string{"db:1", "db:2", "fork:1"}).Draw(rt, "image"), rapid.SampledFrom([]string{"metrics:1", "metrics:2"}).Draw(rt, "sidecar")
		before := old.addWorkload(kind, oldUID, oldNode, writerSpec(volume, "db:1", "metrics:1"))
		latest := current.addWorkload(kind, uid, node, writerSpec(volume, image, sidecar))
		restored := old.store(t)
		revision := restored.Revision()

		result, err := HoldPods(t.Context(), restored, current.store(t), "", time.Now())
		if err != nil {
			rt.Fatal(err)
		}
		holds, pods := holdsAndPods(t, restored)
		hasTemplate, isRunning := kind == "StatefulSet" || kind == "ReplicaSet", uid != "" && node != ""
		isUnchanged := isRunning && uid == oldUID && node == oldNode && image == "db:1"
		isUpgraded := image != "db:1" && (hasTemplate || oldUID != "" && uid != "")
		hasWriter := isRunning && !isUnchanged && storage != "local"
		if !isUpgraded && !hasWriter && restored.Revision() != revision {
			rt.Fatalf("nothing is at risk, but the state has changed: %+v", result)
		}
		matching := restorehold.Matching(holds, &before.Spec)
		if slices.ContainsFunc(matching, restorehold.Hold.IsVersionHold) != isUpgraded || (len(result.Versions) > 0) != isUpgraded {
			rt.Fatalf("got the holds %+v and %+v, want a version hold: %t", holds, result, isUpgraded)
		}
		if slices.ContainsFunc(restorehold.Matching(holds, &latest.Spec), restorehold.Hold.IsVersionHold) {
			rt.Fatalf("got the holds %+v, want none for the current version", holds)
		}
		writer := slices.IndexFunc(pods, func(pod *corev1.Pod) bool {
			return pod.UID == latest.UID && pod.Spec.NodeName == node && pod.Spec.Containers[0].Image == image
		})
		if hasWriter {
			isHeld := slices.ContainsFunc(matching, func(h restorehold.Hold) bool { return !h.IsVersionHold() })
			if writer < 0 || !hasKey(restored, nodePrefix+node) || len(result.KeptPods) == 0 && (!isHeld || pods[writer].DeletionTimestamp == nil) {
				rt.Fatalf("got the pods %v and the holds %+v, want the writer kept until it has stopped", pods, holds)
			}
		}
		for i, pod := range pods {
			if mayStart := pod.DeletionTimestamp == nil && !restorehold.IsGated(pod); mayStart && i != writer && (hasWriter || isUpgraded) {
				rt.Fatalf("the pod %s may start: %+v", pod.UID, result)
			}
			if restorehold.IsGated(pod) && pod.Spec.NodeName != "" {
				rt.Fatalf("the pod %s has a node and a gate, which the API refuses", pod.UID)
			}
			if kind != "" && pod.Spec.Affinity != nil {
				rt.Fatalf("the pod %s of a controller is pinned to its node", pod.UID)
			}
		}
		if kind == "" && oldUID != "" && (len(pods) != 1 || pods[0].DeletionTimestamp != nil) {
			rt.Fatalf("got %v, want the pod without a controller to survive", pods)
		}
	})
}

func TestHoldPods_SecondRestoreKeepsTheVersionHold(t *testing.T) {
	state := func(image string) *store.Store {
		o := objects{}
		o.bind("data-db-0", "claim", "pv")
		o[volumePrefix+"pv"].(*corev1.PersistentVolume).Spec.Local = &corev1.LocalVolumeSource{}
		o.addWorkload("StatefulSet", image, "n1", writerSpec(claimSource("data-db-0"), image, "metrics:1"))
		return o.store(t)
	}
	restore := func(restored, replaced *store.Store) *store.Store {
		if _, err := HoldPods(t.Context(), restored, replaced, "", time.Now()); err != nil {
			t.Fatal(err)
		}
		return restored
	}
	first := restore(state("db:1"), state("db:2"))
	for image, wantPods := range map[string]int{"db:1": 0, "db:2": 1} {
		holds, pods := holdsAndPods(t, restore(state(image), first))
		if len(holds) != 1 || fmt.Sprint(holds[0].Outdated) != "[db:1]" || len(pods) != wantPods {
			t.Errorf("a snapshot with %s: got %+v and %d pods, want only db:1 held, and %d pods", image, holds, len(pods), wantPods)
		}
	}
}

// A pod that cannot start does not prove that its image has never run: an earlier pod may have migrated the data.
func TestHoldPods_HoldsTheVersionWhateverTheNewerPodWaitsFor(t *testing.T) {
	for _, reason := range []string{"ImagePullBackOff", "CreateContainerConfigError", "ContainerCreating", "CrashLoopBackOff"} {
		for _, kind := range []string{"StatefulSet", "ReplicaSet", "Cluster"} {
			state := func(image string) *store.Store {
				o := objects{}
				o.bind("data-db-0", "claim", "pv")
				o.addWorkload(kind, image, "n1", writerSpec(claimSource("data-db-0"), image, "metrics:1")).Status.ContainerStatuses = []corev1.ContainerStatus{
					{Name: "db", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}},
				}
				return o.store(t)
			}
			result, err := HoldPods(t.Context(), state("db:1"), state("db:2"), "", time.Now())
			if err != nil || len(result.Versions) != 1 {
				t.Errorf("%s, %s: got %q, %v, want one hold", kind, reason, result.Versions, err)
			}
		}
	}
}

func TestHoldPods_NamesABarePodThatGivesWayToAStoppingOne(t *testing.T) {
	old, spec := objects{}, writerSpec(claimSource("data"), "db:1", "metrics:1")
	old.bind("data", "claim", "pv")
	current := maps.Clone(old)
	old.addWorkload("", "first", "n1", spec)
	current.addWorkload("", "first", "n1", spec).DeletionTimestamp = new(metav1.Now())
	if result, err := HoldPods(t.Context(), old.store(t), current.store(t), "", time.Now()); err != nil || !slices.Equal(result.LostPods, []string{"shop/db-0"}) {
		t.Errorf("got %+v, %v, want the pod named as lost", result, err)
	}
}

func TestHoldPods_KeepsTheNodeThatAnOperatorChose(t *testing.T) {
	old := objects{}
	old.bind("data", "claim", "pv")
	current := maps.Clone(old)
	old.addWorkload("Cluster", "first", "n1", writerSpec(claimSource("data"), "db:1", "metrics:1")).ManagedFields = []metav1.ManagedFieldsEntry{
		{FieldsV1: metav1.NewFieldsV1(`{"f:spec":{"f:nodeName":{}}}`)},
	}
	current.addWorkload("Cluster", "second", "", writerSpec(claimSource("data"), "db:2", "metrics:1"))
	restored := old.store(t)
	_, err := HoldPods(t.Context(), restored, current.store(t), "", time.Now())
	if _, pods := holdsAndPods(t, restored); err != nil || len(pods) != 1 || pods[0].Spec.Affinity == nil {
		t.Errorf("got %v, %v, want one pod that can only return to its node", pods, err)
	}
}
