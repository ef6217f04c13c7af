package diskprovisioner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/features/ceph"
)

func cephClass(pool string) *storagev1.StorageClass {
	return &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: pool}, Provisioner: cephapi.Driver, Parameters: map[string]string{disks.ParameterPool: pool}}
}

// fakeCeph loses the response to its first call.
type fakeCeph struct {
	missingCephTrash
	mu    sync.Mutex
	names []string
}

func (*fakeCeph) Volumes(context.Context) ([]disks.VolumeInfo, error) { return nil, nil }

func (f *fakeCeph) Call(_ context.Context, _ string, request, response proto.Message) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	name := request.(*csi.CreateVolumeRequest).GetName()
	if f.names = append(f.names, name); len(f.names) == 1 {
		return errors.New("the monitors do not answer")
	}
	response.(*csi.CreateVolumeResponse).Volume = &csi.Volume{VolumeId: "shared/" + name, CapacityBytes: gib}
	return nil
}

func TestCephClaim_GetsAVolumeWithoutAnyNode(t *testing.T) {
	claim, ceph := newTestPVC("1", ""), &fakeCeph{}
	claim.Spec.StorageClassName, claim.Spec.AccessModes = new(cephapi.Shared), []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
	k := runtimetest.New(t, claim, cephClass(cephapi.Shared))
	k.Run(t, map[string]runtime.Builder{"diskprovisioner": func(q runtime.Queue) (runtime.Controller, error) {
		return New(k.Deps(), q, WithCeph(&fixture{}, ceph), nil)
	}})
	runtimetest.Eventually(t, func() string {
		pv, err := k.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-1", metav1.GetOptions{})
		if err != nil {
			return fmt.Sprintf("got %v, want the volume of the first attempt", err)
		}
		if key := pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Key; pv.Spec.CSI.Driver != cephapi.Driver || key != cephapi.ClientLabel {
			return fmt.Sprintf("got the driver %s and the node label %s, want those of Ceph", pv.Spec.CSI.Driver, key)
		}
		return ""
	})
}

func TestCephClaim_OnlySharedAllowsSeveralNodes(t *testing.T) {
	claim := newTestPVC("1", "")
	claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce, corev1.ReadWriteMany}
	if step := decideProvisionStep(claimState{claim: claim, class: cephClass(cephapi.Replicated)}); step.action != actionReject || !strings.Contains(step.reason, "StorageClass shared") {
		t.Errorf("got %+v, want a refusal that names the class shared", step)
	}
	if step := decideProvisionStep(claimState{claim: claim, class: storageClass("shared", cephapi.Shared)}); step.action != actionReject {
		t.Errorf("got %+v for a local pool named shared, want a refusal", step)
	}
}

func TestCephClaim_CannotCopyALocalVolume(t *testing.T) {
	f := newFixture(t, map[string]int64{"a": gib})
	f.addBoundClaim("1", "1Gi", "a", gib)
	claim := newTestPVC("2", "")
	claim.Spec.StorageClassName, claim.Spec.DataSource = new(cephapi.Shared), &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "of-1"}
	claim.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}
	f.addToCaches(cephClass(cephapi.Shared), claim)
	f.expectClaimExplanation("of-2", "does not belong to driver "+cephapi.Driver)
}

func TestExplain_CephVolumeIsLost(t *testing.T) {
	for want, answer := range map[string]error{
		"":                              nil,
		"Ceph does not have the volume": status.Error(codes.NotFound, "does not exist"),
		"it is not known whether":       context.DeadlineExceeded,
	} {
		f := newFixture(t, nil)
		claim, v := f.addClaim("data", "1Mi"), newCephPV()
		claim.Spec.VolumeName, claim.Status.Phase = v.Name, corev1.ClaimBound
		f.addToCaches(claim, v)
		f.onCSICall = func(string, proto.Message) error { return answer }
		f.expectClaimExplanation("of-data", want)
	}
}

func newCephPV() *corev1.PersistentVolume {
	v := newPVOnNode("", "pvc-data", "data")
	v.Spec.CSI.Driver, v.Spec.CSI.VolumeHandle = cephapi.Driver, "shared/pvc-data"
	v.Spec.Capacity = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Mi")}
	return v
}

// slowCeph calls meanwhile before it deletes a volume.
type slowCeph struct {
	fakeCeph
	meanwhile func()
}

func (s *slowCeph) Call(ctx context.Context, _ string, _, _ proto.Message) error {
	s.meanwhile()
	return ceph.FileSystem{Name: "shared"}.Delete(ctx, "pvc-data")
}

func TestCephErasure_EndsIfThePVIsRetainedMeanwhile(t *testing.T) {
	const program = `#!/bin/sh
case "$*" in *"subvolume rm"*) : >"$0.removed";; *"subvolume ls"*) echo '[]';; *) echo '{}';; esac`
	for _, policy := range []corev1.PersistentVolumeReclaimPolicy{corev1.PersistentVolumeReclaimDelete, corev1.PersistentVolumeReclaimRetain} {
		dir, v := t.TempDir(), newCephPV()
		t.Setenv("PATH", dir)
		if err := os.WriteFile(dir+"/ceph", []byte(program), 0o700); err != nil {
			t.Fatal(err)
		}
		v.Spec.PersistentVolumeReclaimPolicy, v.Status.Phase = corev1.PersistentVolumeReclaimDelete, corev1.VolumeReleased
		v.Annotations = map[string]string{disks.EraseAnnotation: "true"}
		f := &fixture{t: t, cluster: runtimetest.New(t, v)}
		slow := &slowCeph{meanwhile: func() {
			changed := v.DeepCopy()
			changed.Spec.PersistentVolumeReclaimPolicy = policy
			if _, err := f.cluster.CoreV1().PersistentVolumes().Update(t.Context(), changed, metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
		}}
		var err error
		if f.Controller, err = New(f.cluster.Deps(), noopQueue{}, WithCeph(f, slow), nil); err != nil {
			t.Fatal(err)
		}
		f.addToCaches(v)
		_, result := f.Reconcile(t.Context(), v.Name)
		if _, err := os.Stat(dir + "/ceph.removed"); (err == nil) != (policy == corev1.PersistentVolumeReclaimDelete) {
			t.Errorf("%s: got removed=%t and the result %v, want the data removed only for Delete", policy, err == nil, result)
		}
	}
}
