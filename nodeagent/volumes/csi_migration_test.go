package volumes

import (
	"context"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// fakeCSI is a volume plugin that records the CSI volumes that it mounts.
type fakeCSI struct{ mounted []string }

func (d *fakeCSI) Is(v *kind.Volume) bool { return v.PV != nil && v.PV.Spec.CSI != nil }

func (d *fakeCSI) Mount(_ context.Context, v *kind.Volume) (kind.Location, error) {
	d.mounted = append(d.mounted, v.PV.Name+" "+v.PV.Spec.CSI.Driver+" "+v.PV.Spec.CSI.VolumeHandle)
	return kind.Location{Path: v.Dir}, nil
}

func (d *fakeCSI) Release(context.Context, types.UID) error { return nil }

func (d *fakeCSI) Pods() []types.UID { return nil }

// Existing PersistentVolumes of in-tree cloud types keep working through their CSI drivers.
func TestPrepare_CSIMigration(t *testing.T) {
	for want, src := range map[string]v1.PersistentVolumeSource{
		"ebs.csi.aws.com vol-1":               {AWSElasticBlockStore: &v1.AWSElasticBlockStoreVolumeSource{VolumeID: "vol-1"}},
		"cinder.csi.openstack.org 1":          {Cinder: &v1.CinderPersistentVolumeSource{VolumeID: "1"}},
		"csi.vsphere.vmware.com [ds] a.vmdk":  {VsphereVolume: &v1.VsphereVirtualDiskVolumeSource{VolumePath: "[ds] a.vmdk"}},
		"disk.csi.azure.com /subscriptions/d": {AzureDisk: &v1.AzureDiskVolumeSource{DataDiskURI: "/subscriptions/d"}},
	} {
		r, d := newRig(t), &fakeCSI{}
		r.kinds = append(r.kinds, d)
		r.claim(t, "c", src)
		if err := r.Prepare(t.Context(), pod(claimVolume("c"))); err != nil || len(d.mounted) != 1 || d.mounted[0] != "pv-c "+want {
			t.Errorf("got mounts %q, %v, want %s", d.mounted, err, want)
		}
	}
	r := newRig(t)
	inline := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{AWSElasticBlockStore: &v1.AWSElasticBlockStoreVolumeSource{VolumeID: "vol-1"}}})
	if err := r.Prepare(t.Context(), inline); err == nil || !strings.Contains(err.Error(), "or a PVC") {
		t.Errorf("inline volume: got %v, want advice to use a PVC", err)
	}
}
