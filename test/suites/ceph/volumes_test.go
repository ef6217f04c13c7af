//go:build cluster

package ceph

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var getOptions metav1.GetOptions

func testVolumes(t *testing.T) {
	operator := bed.Host(1)
	remove(t, "pod/a", "pod/b", "pod/copy", "pvc/files", "pvc/copy", "pvc/many")
	bed.Apply(t, "default", claim("files", "shared", "ReadWriteMany", "64Mi", "")+pod("a", "files", bed.Host(1), idle)+pod("b", "files", bed.Host(2), idle))
	inPod(t, "a", "echo from-a >/volume/text")
	if got := inPod(t, "b", "cat /volume/text"); got != "from-a" {
		t.Errorf("the other node reads %q, want from-a", got)
	}
	volume := volumeOf(t, "files")
	operator.Run(t, "ceph auth ls 2>/dev/null | grep -A 4 client.tripod."+volume+" | grep -v key:", "path=\"/volumes/tripod/"+volume)

	bed.Kubectl(t, "patch", "pvc", "files", "-p", `{"spec": {"resources": {"requests": {"storage": "128Mi"}}}}`)
	operator.AwaitEqual(t, "kubectl get pvc files -o jsonpath={.status.capacity.storage}", "128Mi")
	inPod(t, "b", "df -m /volume | grep ' 128 '")

	bed.Apply(t, "default", claim("copy", "shared", "ReadWriteOnce", "128Mi", "dataSource: {kind: PersistentVolumeClaim, name: files},")+pod("copy", "copy", bed.Host(3), idle))
	if got := inPod(t, "copy", "cat /volume/text; echo changed >/volume/text") + " " + inPod(t, "a", "cat /volume/text"); got != "from-a from-a" {
		t.Errorf("the copy and then its source have %q, want from-a in both", got)
	}

	// A restart of noded, or of controld, must not disturb a mount.
	bed.Host(2).Run(t, "systemctl restart noded controld")
	inPod(t, "b", "echo more >>/volume/text; sync /volume/text")

	bed.Apply(t, "default", claim("many", "replicated", "ReadWriteMany", "64Mi", ""))
	operator.Await(t, "kubectl describe pvc many", "use the StorageClass shared")
	remove(t, "pod/a", "pod/b", "pod/copy", "pvc/files", "pvc/copy", "pvc/many")
	checkBlockVolumeLifecycle(t)
	operator.Run(t, "controld volume undelete files", volume)
	bed.Apply(t, "default", pod("a", "files", bed.Host(3), idle))
	if got := inPod(t, "a", "cat /volume/text"); got != "from-a\nmore" {
		t.Errorf("the undeleted volume has %q, want what both nodes wrote", got)
	}
	remove(t, "pod/a", "pvc/files")
	operator.Await(t, "controld volume trash", volume)
	operator.Run(t, "controld volume erase --all --yes")
	operator.AwaitEqual(t, "rbd namespace ls replicated --format json", "[]")
	operator.Await(t, "! { kubectl get pv; ceph fs subvolume ls shared tripod; ceph auth ls; ceph config-key ls; } 2>&1 | grep "+volume)
	for _, h := range bed.Hosts() {
		h.Await(t, "! grep "+volume+" -r /run/tripod-ceph --include '*.json'")
	}
}

// checkBlockVolumeLifecycle needs no client in the kernel.
func checkBlockVolumeLifecycle(t *testing.T) {
	operator := bed.Host(1)
	bed.Apply(t, "default", claim("block", "replicated", "ReadWriteOnce", "64Mi", "volumeMode: Block,"))
	source := volumeOf(t, "block")
	bed.Kubectl(t, "patch", "pvc", "block", "-p", `{"spec": {"resources": {"requests": {"storage": "96Mi"}}}}`)
	operator.AwaitEqual(t, "kubectl get pvc block -o jsonpath={.status.capacity.storage}", "96Mi")
	operator.Run(t, "rbd bench --io-type write --io-total 4M replicated/"+source+"/data")
	bed.Apply(t, "default", claim("block-copy", "replicated", "ReadWriteOnce", "96Mi", "volumeMode: Block, dataSource: {kind: PersistentVolumeClaim, name: block},"))
	sum := func(volume string) string {
		return operator.Run(t, "rbd export replicated/"+volume+"/data - | sha256sum")
	}
	if got, want := sum(volumeOf(t, "block-copy")), sum(source); got != want {
		t.Errorf("the copy has the checksum %s, want %s", got, want)
	}
	copied := volumeOf(t, "block-copy")
	want := sum(copied)
	remove(t, "pvc/block", "pvc/block-copy")
	operator.Run(t, "controld volume undelete block-copy", copied)
	if got := sum(copied); got != want {
		t.Errorf("the undeleted volume has the checksum %s, want %s", got, want)
	}
	remove(t, "pvc/block-copy")
	operator.Await(t, "controld volume trash", copied)
}
