package diskprovisioner

import (
	"fmt"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// The parameters of a class are immutable, so an operator changes them by deleting and recreating it.
func TestPendingClaim_IsProvisionedWhenItsClassIsCreated(t *testing.T) {
	claim := newTestPVC("1", "")
	claim.Spec.StorageClassName, claim.Annotations = new("standard"), map[string]string{volume.AnnSelectedNode: "a"}
	k := runtimetest.New(t, claim, readyNode(corev1.ConditionTrue))
	nodes := &fixture{onCSICall: func(_ string, answer proto.Message) error {
		answer.(*csi.CreateVolumeResponse).Volume = &csi.Volume{VolumeId: "default/pvc-1", CapacityBytes: gib}
		return nil
	}}
	k.Run(t, map[string]runtime.Builder{"diskprovisioner": func(q runtime.Queue) (runtime.Controller, error) { return New(k.Deps(), q, nodes, nil) }})
	k.Settle(t)
	if _, err := k.StorageV1().StorageClasses().Create(t.Context(), storageClass("standard", disks.DefaultPool), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, func() string {
		if _, err := k.CoreV1().PersistentVolumes().Get(t.Context(), "pvc-1", metav1.GetOptions{}); err != nil {
			return fmt.Sprintf("got %v, want the claim's volume", err)
		}
		return ""
	})
}
