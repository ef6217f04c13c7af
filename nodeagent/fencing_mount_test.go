package nodeagent

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

func TestSecondMountCanCorrupt(t *testing.T) {
	pod := &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "pod"}}
	claimed := func(change func(*kind.Volume)) kind.Volume {
		v := kind.Volume{Pod: pod, Claim: &v1.PersistentVolumeClaim{}, PV: &v1.PersistentVolume{}}
		v.PV.Spec.CSI = &v1.CSIPersistentVolumeSource{Driver: "san.example.com"}
		v.PV.Spec.AccessModes = []v1.PersistentVolumeAccessMode{v1.ReadWriteOnce}
		change(&v)
		return v
	}
	thisNode := &v1.VolumeNodeAffinity{Required: &v1.NodeSelector{NodeSelectorTerms: []v1.NodeSelectorTerm{{
		MatchExpressions: []v1.NodeSelectorRequirement{{Key: v1.LabelHostname, Operator: v1.NodeSelectorOpIn, Values: []string{"n1"}}},
	}}}}
	for _, c := range []struct {
		name   string
		volume kind.Volume
		want   bool
	}{
		{name: "another driver's disk", volume: claimed(func(*kind.Volume) {}), want: true},
		{name: "iSCSI PersistentVolume", volume: claimed(func(v *kind.Volume) { v.PV.Spec.CSI = nil }), want: true},
		{name: "inline iSCSI", volume: kind.Volume{Source: &v1.VolumeSource{ISCSI: &v1.ISCSIVolumeSource{}}}, want: true},
		{name: "inline CSI", volume: kind.Volume{Source: &v1.VolumeSource{CSI: &v1.CSIVolumeSource{}}}},
		{name: "Ceph", volume: claimed(func(v *kind.Volume) { v.PV.Spec.CSI.Driver = "ceph.tripod.dev" })},
		{name: "ReadWriteMany", volume: claimed(func(v *kind.Volume) { v.PV.Spec.AccessModes[0] = v1.ReadWriteMany })},
		{name: "local", volume: claimed(func(v *kind.Volume) { v.PV.Spec.NodeAffinity = thisNode })},
		{name: "ephemeral", volume: claimed(func(v *kind.Volume) {
			v.Claim.OwnerReferences = []metav1.OwnerReference{{UID: pod.UID, Controller: new(true)}}
		})},
	} {
		if got := secondMountCanCorrupt(&c.volume, "n1"); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

func TestWiring_MountsAskFencingForPermission(t *testing.T) {
	if n := agentOn(t, newHost(t), t.TempDir()); n.volumes.BeforeWrite == nil {
		t.Error("got volumes that are mounted without asking, want them to wait for the pod's exemption")
	}
}
