package peer

import (
	"context"
	"errors"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	k8stesting "k8s.io/client-go/testing"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

type fakeRestores []sitebackup.Restore

func (fakeRestores) Start(context.Context, sitebackup.RestoreRequest) ([]sitebackup.Restore, error) {
	return []sitebackup.Restore{{Token: "token"}}, nil
}

func (f fakeRestores) List() ([]sitebackup.Restore, error) { return f, nil }

func TestRestoreProblem_ReportsARestoreThatCannotAdvance(t *testing.T) {
	name, staging := sitebackup.Claim{Namespace: "kube-system", Name: "staging"}, &corev1.PersistentVolumeClaim{}
	staging.Namespace, staging.Name = name.Namespace, name.Name
	restoreclaim.SetSource(staging, "token", "new")
	for _, tc := range []struct {
		restores fakeRestores
		want     string
	}{
		{nil, "has no record"},
		{fakeRestores{{Claim: name, Phase: sitebackup.PhaseWaiting, Error: "its StorageClass is missing"}}, "its StorageClass is missing"},
		{fakeRestores{{Claim: name, Phase: sitebackup.PhaseFailed}}, "kubectl delete pvc -n kube-system staging"},
		{fakeRestores{{Claim: name, Phase: sitebackup.PhaseWaiting}}, ""},
		{fakeRestores{{Claim: name, Phase: sitebackup.PhaseRunning}}, ""},
	} {
		got, err := cluster{restores: tc.restores}.restoreProblem(staging)
		if err != nil || !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%+v: got %q and %v, want %q", tc.restores, got, err, tc.want)
		}
	}
}

func localPV(name, node string) *corev1.PersistentVolume {
	onNode := corev1.NodeSelectorRequirement{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name, UID: "uid"}, Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeBound}}
	pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: disks.Driver, VolumeHandle: "default/" + name}
	pv.Spec.NodeAffinity = &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{onNode}}}}}
	pv.Spec.Capacity = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
	pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	return pv
}

// bindStaging does the work of the provisioner.
func bindStaging(tracker k8stesting.ObjectTracker, staging *corev1.PersistentVolumeClaim) error {
	if restoreclaim.Token(staging) != "token" {
		return errors.New("the staging PVC would get an empty volume")
	}
	staging.Spec.VolumeName, staging.Status.Phase = "restored", corev1.ClaimBound
	return errors.Join(tracker.Add(localPV("restored", "new")), tracker.Update(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), staging, staging.Namespace))
}

func TestProperty_VolumeExchangeSurvivesFailedWrites(t *testing.T) {
	ctx := t.Context()
	property.Check(t, 100, func(t *rapid.T) {
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		claim, lost := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data", UID: "claim"}}, localPV("lost", "old")
		lost.Spec.ClaimRef = &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID}
		client := fake.NewSimpleClientset(claim, lost)
		c, r := cluster{client: client, restores: fakeRestores{}}, record{}
		r.Replacement = replacement.Replacement{Name: "old", NewName: "new", Node: &replacement.Node{Name: "old"}, Progress: replacement.Progress{NodeJoined: true}}
		must(c.addVolumes(ctx, &r, "old"))
		v := r.Volumes[0]
		v.Set = "set"

		failures, errLeader := rapid.SliceOfN(rapid.Bool(), 0, 20).Draw(t, "failures"), errors.New("the leader has failed")
		client.PrependReactor("*", "*", func(a k8stesting.Action) (bool, runtime.Object, error) {
			if deletion, ok := a.(k8stesting.DeleteActionImpl); ok {
				object, err := client.Tracker().Get(a.GetResource(), a.GetNamespace(), deletion.Name)
				must(err)
				if pv, isPV := object.(*corev1.PersistentVolume); isPV && pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain || a.GetNamespace() == "shop" {
					t.Fatalf("got the deletion of %+v, want no data deleted", object)
				}
			}
			if a.GetVerb() == "get" || len(failures) == 0 {
				return false, nil, nil
			}
			fails := failures[0]
			failures = failures[1:]
			return fails, nil, errLeader
		})
		node, want := nodeDisks{isReady: true, pools: []disks.Pool{{Name: "default", Method: disks.Image}}}, "default/restored"
		if rapid.Bool().Draw(t, "the disk has moved") {
			node.volumes, want = []disks.VolumeInfo{{Handle: "default/lost"}}, "default/lost"
		}
		var o volumeObjects
		var step replacement.Step
		for range 30 {
			var err error
			o, err = c.observeVolume(ctx, r, v, node)
			must(err)
			if step = r.PlanVolume(v, o.state); step.Action != replacement.NoAction {
				if err := c.changeVolume(ctx, o, step.Action); !errors.Is(err, errLeader) {
					must(err)
				}
			} else if o.state.Staging == replacement.StagingFilling {
				must(bindStaging(client.Tracker(), o.staging))
			}
		}
		pvs, err := client.Tracker().List(corev1.SchemeGroupVersion.WithResource("persistentvolumes"), corev1.SchemeGroupVersion.WithKind("PersistentVolume"), "")
		must(err)
		if list, ok := pvs.(*corev1.PersistentVolumeList); !ok || len(list.Items) != 1 || !step.IsDone() || o.staging != nil {
			t.Fatalf("got the step %+v and %+v, want one PersistentVolume and no staging PVC", step, pvs)
		}
		if pv := o.current; handleOf(pv) != want || !isTiedTo(pv, "new") || pv.Spec.ClaimRef.UID != claim.UID || pv.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete {
			t.Fatalf("got %+v, want the volume %s on the new node, with the old PVC and reclaim policy", pv, want)
		}
	})
}
