//go:build cluster

package ceph

import (
	"fmt"
	"testing"
)

const (
	// appendRows keeps a file open and changing during the backup.
	appendRows = "while sleep 0.2; do echo row; done >>/volume/rows"
	fillVolume = "cd /volume; mkdir -p dir; head -c 8000000 /dev/urandom >dir/data; chown -R 1234 dir; chmod 640 dir/data; ln -sf dir/data link; "
	// summarize describes the files that a restore must reproduce.
	summarize = "cd /volume; sha256sum dir/data; stat -c '%n %u %a' dir dir/data; readlink link"
)

func testBackup(t *testing.T) {
	operator, objects := bed.Host(1), []string{"pod/saved", "pod/restored", "pod/moved", "pvc/saved", "pvc/restored", "pvc/moved"}
	useBackupDirectory(t)
	remove(t, objects...)
	bed.Apply(t, "default", claim("saved", "shared", "ReadWriteMany", "64Mi", "")+pod("saved", "saved", bed.Host(2), appendRows))
	want := inPod(t, "saved", fillVolume+summarize)
	bed.Kubectl(t, "annotate", "pod", "saved",
		`pre.hook.backup.tripod.dev/command=["sh", "-c", "echo dump >/volume/dump"]`, `post.hook.backup.tripod.dev/command=["rm", "-f", "/volume/dump"]`)

	operator.Run(t, "timeout 600 controld backup create")
	operator.Run(t, "controld backup list latest | grep default/saved", "snapshot")
	inPod(t, "saved", "[ ! -e /volume/dump ]; echo changed >/volume/dir/data; sync /volume/dir/data")
	operator.AwaitEqual(t, "ceph fs subvolume snapshot ls shared "+volumeOf(t, "saved")+" tripod", "[]")
	operator.Await(t, "! { ceph auth ls; ceph config-key ls; } 2>&1 | grep '[./]backup-'")

	const restore = "timeout 600 controld backup restore latest -n default --pvc saved --wait --yes --to "
	operator.Run(t, restore+"restored")
	operator.AwaitEqual(t, "kubectl get pvc restored -o 'jsonpath={.spec.accessModes[*]}'", "ReadWriteMany")
	operator.Run(t, restore+"moved --storage-class local --node "+bed.Host(3).Name())
	for _, name := range []string{"restored", "moved"} {
		bed.Apply(t, "default", pod(name, name, bed.Host(3), idle))
		if got := inPod(t, name, summarize+"; cat dump"); got != want+"\ndump" {
			t.Errorf("the PVC %s has:\n%s\nwant the pre hook's dump, and:\n%s", name, got, want)
		}
	}
	remove(t, objects...)
	for _, h := range bed.Hosts() {
		h.Await(t, "! grep /run/tripod-ceph/jobs /proc/mounts")
	}
	awaitNoLastingBlocks(t, operator)
}

// testBackupOfMountedImage makes its second backup of a frozen volume, which no post hook thaws. The pod's image has no
// fsfreeze, so the host freezes the volume.
func testBackupOfMountedImage(t *testing.T) {
	operator, g := bed.Host(1), guest(1)
	g.up(t)
	objects := []string{"pod/image", "pod/image-restored", "pvc/image", "pvc/image-restored"}
	useBackupDirectory(t)
	remove(t, objects...)
	bed.Apply(t, "default", claim("image", "replicated", "ReadWriteOnce", "64Mi", "")+pod("image", "image", g, appendRows))
	want := inPod(t, "image", fillVolume+summarize)
	bed.Kubectl(t, "annotate", "pod", "image", `pre.hook.backup.tripod.dev/command=["sh", "-c", "echo dump >/volume/dump"]`)

	const backUp = "timeout 900 controld backup create; controld backup list latest | grep default/image"
	operator.Run(t, backUp, "snapshot")
	bed.Kubectl(t, "annotate", "--overwrite", "pod", "image", `pre.hook.backup.tripod.dev/command=["true"]`)
	g.run(t, `fsfreeze --freeze "$(findmnt --noheadings --first-only --output TARGET --source /dev/rbd0)"`)
	operator.Run(t, backUp, "snapshot")
	inPod(t, "image", "echo changed >/volume/dir/data; sync /volume/dir/data")
	operator.AwaitEqual(t, "rbd snap ls --format=json replicated/"+volumeOf(t, "image")+"/data", "[]")

	operator.Run(t, "timeout 900 controld backup restore latest -n default --pvc image --wait --yes --to image-restored --node "+g.Name())
	bed.Apply(t, "default", pod("image-restored", "image-restored", g, idle))
	if got := inPod(t, "image-restored", summarize+"; cat dump"); got != want+"\ndump" {
		t.Errorf("the restored PVC has:\n%s\nwant the pre hook's dump, and:\n%s", got, want)
	}
	remove(t, objects...)
	operator.Await(t, "! ceph auth ls 2>&1 | grep "+g.Name())
	g.run(t, "test ! -e /dev/rbd0; ! grep /run/tripod-ceph/jobs /proc/mounts")
}

// useBackupDirectory sets up a destination on the first host, without a schedule.
func useBackupDirectory(t *testing.T) {
	const dir, key = "/var/lib/containerd/backups", "/root/recovery.key"
	operator := bed.Host(1)
	// The directory is on a real file system, but controld may write only below /mnt.
	operator.Run(t, "install -d -m 700 -o controld "+dir+"; mountpoint -q /mnt/backup || mount --mkdir --bind "+dir+" /mnt/backup")
	configure := func(directory string) {
		bed.AwaitHealthy(t)
		operator.Run(t, fmt.Sprintf(`sed -i /^backup/d /etc/controld/controld.yaml
			printf 'backupInterval: 0s\nbackupVerifyInterval: 0s\nbackupDirectory: %s\n' >>/etc/controld/controld.yaml
			systemctl reload controld`, directory))
	}
	configure("{peer: " + operator.Name() + ", path: /mnt/backup}")
	t.Cleanup(func() { configure("{}") }) // A reboot in a later step would unmount the destination.
	operator.Run(t, "[ -e "+key+" ] || controld recovery-key --yes --recovery-key-file "+key)
	operator.Await(t, "controld backup init --recovery-key "+key)
}
