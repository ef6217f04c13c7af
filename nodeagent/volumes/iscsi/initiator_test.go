package iscsi

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// sampleRecord is a shortened node record as open-iscsi 2.1.8 writes it for `-o new`.
const sampleRecord = `# BEGIN RECORD 2.1.8
node.name = iqn.2026-01.example:disks
node.tpgt = -1
node.startup = manual
iface.iscsi_ifacename = default
node.discovery_type = static
node.session.auth.authmethod = None
node.session.timeo.replacement_timeout = 120
node.conn[0].address = 192.0.2.9
# END RECORD
`

// newFakeTarget returns a plugin whose iscsiadm is a script that simulates sysfs with files and logs its calls. The
// portal 192.0.2.8 is unreachable. If the FIFO "slow" exists, a login blocks on it.
func newFakeTarget(t *testing.T) (k *Kind, calls func() string) {
	t.Helper()
	top := t.TempDir()
	script := `#!/bin/sh
top=` + top + `
echo "$*" >>$top/calls
session=$top/sys/class/iscsi_session/session$(echo "$6" | sed 's/.*\.//; s/:.*//')
[ "$5" = -p ] || session=$top/sys/class/iscsi_session/session*
file="$top/db/$4/$(echo "$6" | tr : ,)"
if [ -e $top/fails ]; then rm $top/fails; echo "iscsiadm: Could not execute operation on all records: encountered iSCSI database failure" >&2; exit 6; fi
case "$*" in
*"192.0.2.8"*--login*) echo "iscsiadm: cannot make connection to 192.0.2.8: No route to host" >&2; exit 4 ;;
*"-o new"*) mkdir -p "$top/db/$4"; cat "$top/record" >"$file" ;;
*"-o show"*) ls -d "$file"* >/dev/null 2>&1 || exit 21 ;;
*--login*) setsid $top/iscsid $session "$8" "$6" >/dev/null 2>&1 & wait ;;
*--logout*) rm -r $session || exit 21 ;;
*"-o delete"*) rm -r "$file" || exit 21 ;;
esac
`
	daemon := `#!/bin/sh
top=` + top + `
[ ! -e $top/slow ] || { echo >$top/began; read _ <$top/slow; }
mkdir -p $1/device/target2:0:0/2:0:0:3/block/sdx
echo iqn.2026-01.example:disks >$1/targetname; echo "$2" >$1/ifacename
connection=$1/device/connection1:0/iscsi_connection/connection1:0
mkdir -p $connection; echo "${3%:*}" >$connection/persistent_address; echo "${3##*:}" >$connection/persistent_port
[ ! -e $top/slow ] || echo >$top/ended
`
	for name, text := range map[string]string{"iscsiadm": script, "iscsid": daemon, "record": sampleRecord, "sdx": "", "calls": ""} {
		if err := os.WriteFile(filepath.Join(top, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", top+":"+os.Getenv("PATH"))
	k = New(top+"/pods", func(context.Context, string, string) (map[string][]byte, error) { return validSecret, nil })
	k.initiator = initiator{sysfsDir: top + "/sys", devDir: top, nodeDBDir: top + "/db", legacyNodeDBDir: top + "/etc/nodes"}
	return k, func() string {
		b, _ := os.ReadFile(top + "/calls")
		_ = os.WriteFile(top+"/calls", nil, 0o600)
		return string(b)
	}
}

// remainingFakeSessionsAndRecords returns the sessions and node records that exist in the fake.
func remainingFakeSessionsAndRecords(k *Kind) (out []string) {
	for _, p := range []string{"/class/iscsi_session/*", "/../db/*/*"} {
		found, _ := filepath.Glob(k.initiator.sysfsDir + p)
		out = append(out, found...)
	}
	return out
}

func mustAttachVolume(t *testing.T, k *Kind, uid types.UID, src *v1.ISCSIVolumeSource) {
	t.Helper()
	v := newTestVolume(k, uid, src)
	if dev, err := k.attach(t.Context(), v, iscsiVolumeSource(v)); err != nil || dev != k.initiator.devDir+"/sdx" {
		t.Fatalf("got device %s, %v, want sdx", dev, err)
	}
}

func mustReleasePodVolumes(t *testing.T, k *Kind, uid types.UID) {
	t.Helper()
	if err := k.Release(t.Context(), uid); err != nil {
		t.Fatal(err)
	}
}

func volumeSourceWithPortal(portal string) *v1.ISCSIVolumeSource {
	return &v1.ISCSIVolumeSource{TargetPortal: portal, IQN: iqn, Lun: 3, SessionCHAPAuth: true, SecretRef: &v1.LocalObjectReference{Name: "chap"}}
}

func TestSession_LastsUntilLastPod(t *testing.T) {
	k, calls := newFakeTarget(t)
	src := volumeSourceWithPortal("192.0.2.8")
	src.Portals = []string{"192.0.2.9:3260"}
	mustAttachVolume(t, k, "a", src)
	got := calls()
	if !strings.Contains(got, "-T "+iqn+" -p 192.0.2.9:3260 -I default --login\n") || strings.Contains(got, password) {
		t.Errorf("got iscsiadm calls %s, want a login without the password in its arguments", got)
	}
	files, _ := filepath.Glob(k.initiator.nodeDBDir + "/*/*9,3260")
	text, err := os.ReadFile(files[0])
	if err != nil || !strings.Contains(string(text), "node.session.auth.password = "+password+"\n") || !strings.Contains(string(text), "node.session.scan = manual\n") {
		t.Errorf("got error %v and record %s, want the password and manual scanning", err, text)
	}
	if fi, err := os.Stat(files[0]); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v, want mode 0600", fi, err)
	}
	if mustAttachVolume(t, k, "b", src); !strings.Contains(calls(), "192.0.2.8:3260 -I default --login\n") {
		t.Error("the second pod did not retry the unreachable portal")
	}
	if mustAttachVolume(t, k, "b", src); calls() != "" {
		t.Error("a container restart called iscsiadm, want no calls")
	}
	restarted := New(k.podsDir, nil) // noded was restarted
	restarted.initiator = k.initiator
	if mustReleasePodVolumes(t, restarted, "a"); calls() != "" || len(restarted.Pods()) != 1 {
		t.Error("releasing pod a affected the disk of pod b")
	}
	restarted.timeouts.logout = time.Millisecond // simulate a logout that times out on a busy host
	if err := restarted.Release(t.Context(), "b"); err == nil || len(restarted.Pods()) != 1 {
		t.Errorf("after a logout timeout: got %v, want an error and the checkpoint kept", err)
	}
	restarted.timeouts = k.timeouts
	if mustReleasePodVolumes(t, restarted, "b"); len(remainingFakeSessionsAndRecords(k)) != 0 || len(restarted.Pods()) != 0 {
		t.Errorf("got leftovers %q after the last pod, want none", remainingFakeSessionsAndRecords(k))
	}
}

// noded must not change a session that the operator created.
func TestRelease_KeepsOperatorSession(t *testing.T) {
	k, calls := newFakeTarget(t)
	if err := iscsiadm(t.Context(), "-m", "node", "-T", iqn, "-p", "192.0.2.9:3260", "--login"); err != nil {
		t.Fatal(err)
	}
	calls()
	src := volumeSourceWithPortal("192.0.2.9")
	src.Portals = []string{"192.0.2.10"}
	mustAttachVolume(t, k, "a", src)
	if mustReleasePodVolumes(t, k, "a"); calls() != "" {
		t.Error("got iscsiadm calls, want none")
	}
}

// Volumes may list different portals of one target. They share a session, which is closed with the last volume,
// whichever one opened it.
func TestSession_SharedAcrossPortalLists(t *testing.T) {
	k, _ := newFakeTarget(t)
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	other := volumeSourceWithPortal("192.0.2.8") // unreachable
	other.Portals, other.ISCSIInterface = []string{"192.0.2.9"}, "storage"
	mustAttachVolume(t, k, "b", other)
	if s, _ := filepath.Glob(k.initiator.sysfsDir + "/class/iscsi_session/*"); len(s) != 1 {
		t.Errorf("got sessions %q, want one", s)
	}
	mustReleasePodVolumes(t, k, "a")
	if mustReleasePodVolumes(t, k, "b"); len(remainingFakeSessionsAndRecords(k)) != 0 {
		t.Errorf("got leftovers %q, want none", remainingFakeSessionsAndRecords(k))
	}
}

// Other programs on the host, such as the vendor's CSI driver, may use LUNs through a session that noded opened.
func TestRelease_KeepsSessionWithBusyLUN(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup")
	k, _ := newFakeTarget(t)
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	file := t.TempDir() + "/disk"
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 1<<20)); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("losetup", "--find", "--show", file).CombinedOutput()
	if err != nil {
		t.Fatalf("losetup: %v: %s", err, out)
	}
	disk := strings.TrimSpace(string(out))
	defer func() { _ = exec.Command("losetup", "--detach", disk).Run() }()
	mounted, err := unix.Open(disk, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0) // a mount also opens the device exclusively
	if err == nil {
		err = errors.Join(os.Symlink(disk, k.initiator.devDir+"/sdy"), os.MkdirAll(k.initiator.sysfsDir+"/class/iscsi_session/session9/device/target2:0:0/2:0:0:4/block/sdy", 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	if mustReleasePodVolumes(t, k, "a"); len(remainingFakeSessionsAndRecords(k)) == 0 {
		t.Error("the session was closed while another program used one of its LUNs")
	}
	mustAttachVolume(t, k, "b", volumeSourceWithPortal("192.0.2.9"))
	_ = unix.Close(mounted)
	if mustReleasePodVolumes(t, k, "b"); len(k.Pods()) != 0 {
		t.Errorf("got pods %q, want none", k.Pods())
	}
}

// iscsid completes a login even if the pod that needed it has terminated.
func TestRelease_LoginFinishesAfterPodTerminates(t *testing.T) {
	k, _ := newFakeTarget(t)
	top := k.initiator.devDir
	for _, pipe := range []string{"slow", "began", "ended"} {
		if err := unix.Mkfifo(filepath.Join(top, pipe), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_, _ = os.ReadFile(top + "/began")
		cancel()
	}()
	v := newTestVolume(k, "a", volumeSourceWithPortal("192.0.2.9"))
	if _, err := k.attach(ctx, v, iscsiVolumeSource(v)); err == nil {
		t.Fatal("got no error, want attach to fail for a terminated pod")
	}
	all := k.timeouts.releaseVolume
	k.timeouts.releaseVolume = 10 * time.Millisecond
	if err := k.Release(t.Context(), "a"); err == nil {
		t.Error("got no error, want Release to fail while the login is in progress")
	}
	k.timeouts.releaseVolume = all
	if err := os.WriteFile(top+"/slow", []byte("\n"), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(top + "/ended"); err != nil {
		t.Fatal(err)
	}
	if mustReleasePodVolumes(t, k, "a"); len(remainingFakeSessionsAndRecords(k)) != 0 {
		t.Errorf("got leftovers %q, want none", remainingFakeSessionsAndRecords(k))
	}
}

// Scanning a failed session would block for minutes.
func TestAttach_SkipsFailedSessions(t *testing.T) {
	k, _ := newFakeTarget(t)
	src := volumeSourceWithPortal("192.0.2.9")
	src.Portals = []string{"192.0.2.10"}
	sessions := k.initiator.sysfsDir + "/class/iscsi_session/"
	for name, state := range map[string]string{"session9": "FAILED", "session10": "LOGGED_IN"} {
		hba, deviceDir := k.initiator.sysfsDir+"/class/scsi_host/host"+name, k.initiator.sysfsDir+"/devices/host"+name+"/"+name
		err := errors.Join(os.MkdirAll(hba, 0o755), os.MkdirAll(deviceDir, 0o755), os.MkdirAll(sessions+name, 0o755), os.Symlink(deviceDir, sessions+name+"/device"),
			os.WriteFile(sessions+name+"/targetname", []byte(iqn+"\n"), 0o600), os.WriteFile(sessions+name+"/state", []byte(state+"\n"), 0o600))
		connection := deviceDir + "/connection1:0/iscsi_connection/connection1:0"
		err = errors.Join(err, os.MkdirAll(connection, 0o755), os.WriteFile(connection+"/persistent_port", []byte("3260\n"), 0o600),
			os.WriteFile(connection+"/persistent_address", []byte("192.0.2."+strings.TrimPrefix(name, "session")+"\n"), 0o600))
		if state == "FAILED" {
			err = errors.Join(err, unix.Mkfifo(hba+"/scan", 0o600)) // a write to this FIFO blocks forever
		} else {
			err = errors.Join(err, os.MkdirAll(deviceDir+"/target2:0:0/2:0:0:3/block/sdx", 0o755))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	v := newTestVolume(k, "a", src)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if dev, err := k.attach(ctx, v, iscsiVolumeSource(v)); err != nil || dev != k.initiator.devDir+"/sdx" {
		t.Fatalf("got device %s, %v, want sdx", dev, err)
	}
}

// iscsiadm reads the records of all targets, and fails if a concurrent call removes one.
func TestIscsiadm_RetriesDatabaseError(t *testing.T) {
	k, _ := newFakeTarget(t)
	failOnce := func() {
		if err := os.WriteFile(k.initiator.devDir+"/fails", nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	failOnce()
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	failOnce()
	mustReleasePodVolumes(t, k, "a")
}

func TestAttach_ReusesAndRestoresDiscoveredRecord(t *testing.T) {
	k, _ := newFakeTarget(t)
	found := strings.Replace(strings.Replace(sampleRecord, "= static", "= send_targets", 1), "tpgt = -1", "tpgt = 1", 1)
	file := filepath.Join(k.initiator.nodeDBDir, iqn, "192.0.2.9,3260,1", "default")
	write := func(text string) {
		t.Helper()
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write(found)
	for range 2 { // the second round follows a crash without cleanup
		mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
		if b, _ := os.ReadFile(file); strings.Count(string(b), "password = "+password+"\n") != 1 {
			t.Errorf("got record %s, want the password exactly once", b)
		}
		if err := os.RemoveAll(k.initiator.sysfsDir); err != nil { // a reboot drops the sessions
			t.Fatal(err)
		}
	}
	mustReleasePodVolumes(t, k, "a")
	lines := func(s string) []string { return slices.Sorted(strings.Lines(s)) }
	if b, err := os.ReadFile(file); !slices.Equal(lines(string(b)), lines(found)) {
		t.Errorf("got record\n%s(error %v), want\n%s", b, err, found)
	}
	write(strings.Replace(found, "= None\n", "= CHAP\nnode.session.auth.password = the operator's\n", 1))
	v := newTestVolume(k, "b", volumeSourceWithPortal("192.0.2.9"))
	if _, err := k.attach(t.Context(), v, iscsiVolumeSource(v)); err == nil || !strings.Contains(err.Error(), "iscsiadm -m node -T "+iqn+" -o delete") {
		t.Errorf("record with the operator's password: got %v, want advice to delete it", err)
	}
}

func TestCredentials_TrimsAndValidatesPassword(t *testing.T) {
	k, _ := newFakeTarget(t)
	for text, want := range map[string]string{"a = b\r\n": "a = b", "a\nb": "", "\n": "", strings.Repeat("x", 256): ""} {
		k.getSecret = func(context.Context, string, string) (map[string][]byte, error) {
			return map[string][]byte{"node.session.auth.username": []byte(user + "\n"), "node.session.auth.password": []byte(text)}, nil
		}
		v := newTestVolume(k, "a", volumeSourceWithPortal("192.0.2.9"))
		got, err := k.credentials(t.Context(), v, iscsiVolumeSource(v))
		if got["node.session.auth.password"] != want || (err == nil) != (want != "") || err != nil && !strings.Contains(err.Error(), "secret ns/chap") {
			t.Errorf("%q: got %q, %v, want password %q", text, got, err, want)
		}
	}
}

func TestRelease_RootWithGlobCharacters(t *testing.T) {
	k, _ := newFakeTarget(t)
	k.podsDir = k.initiator.devDir + "/disk[1]/pods"
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	if mustReleasePodVolumes(t, k, "a"); len(remainingFakeSessionsAndRecords(k)) != 0 {
		t.Errorf("got leftovers %q, want none", remainingFakeSessionsAndRecords(k))
	}
}

// API validation accepts IQNs that would escape open-iscsi's directory.
func TestAttach_RejectsSlashInIQN(t *testing.T) {
	k, calls := newFakeTarget(t)
	src := volumeSourceWithPortal("192.0.2.9")
	src.IQN = "iqn.2026-01.example:/../.."
	v := newTestVolume(k, "a", src)
	if _, err := k.attach(t.Context(), v, iscsiVolumeSource(v)); err == nil || calls() != "" || len(k.Pods()) != 0 {
		t.Errorf("got %v and pods %q, want an error, no pods and no iscsiadm calls", err, k.Pods())
	}
}

// udev briefly opens a disk after it is unmounted, so dmsetup needs --retry.
func TestRelease_RetriesMultipathRemoval(t *testing.T) {
	k, _ := newFakeTarget(t)
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	m := k.initiator.sysfsDir + "/class/iscsi_session/session9/device/target2:0:0/2:0:0:3/block/sdx/holders/dm-0/dm/"
	script := `#!/bin/sh
case "$*" in "remove --retry -- mpatha") echo gone >` + k.initiator.devDir + `/removed ;; *) echo "device-mapper: remove ioctl on mpatha failed: Device or resource busy" >&2; exit 1 ;; esac
`
	if err := errors.Join(os.MkdirAll(m, 0o755), os.WriteFile(m+"uuid", []byte("mpath-3600\n"), 0o600), os.WriteFile(m+"name", []byte("mpatha\n"), 0o600),
		os.WriteFile(k.initiator.devDir+"/dmsetup", []byte(script), 0o755)); err != nil {
		t.Fatal(err)
	}
	mustReleasePodVolumes(t, k, "a")
	if _, err := os.Stat(k.initiator.devDir + "/removed"); err != nil {
		t.Error("the multipath device was not removed")
	}
}

// Every node can reach the target, and mounting a file system on two nodes destroys it.
func TestAttach_ReadWriteOnceWaitsForAttachment(t *testing.T) {
	k, calls := newFakeTarget(t)
	v := newTestVolume(k, "a", volumeSourceWithPortal("192.0.2.9"))
	v.PV = &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{AccessModes: []v1.PersistentVolumeAccessMode{v1.ReadWriteOnce},
		PersistentVolumeSource: v1.PersistentVolumeSource{ISCSI: iscsiVolumeSource(v)}}}
	v.Source = nil
	name := v1.UniqueVolumeName("kubernetes.io/csi/iscsi.tripod.dev^iqn.2026-01.example:disks:3")
	reports, attached, changed := 0, false, 0
	var reported []v1.UniqueVolumeName
	k.Cluster = Cluster{Changed: func() { changed++ }, Tell: func(context.Context) (*v1.Node, error) {
		reports++
		if reported = k.InUse(); !attached && len(reported) > 0 || calls() != "" {
			t.Errorf("before the attachment: got %q in use, want nothing in use and no iscsiadm calls", reported)
		}
		n := &v1.Node{}
		if attached {
			n.Status.VolumesAttached = []v1.AttachedVolume{{Name: name}}
		}
		return n, nil
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := k.attach(ctx, v, iscsiVolumeSource(v)); err == nil || !strings.Contains(err.Error(), "another node may still have it") {
		t.Errorf("got %v, want an error that mentions another node", err)
	}
	attached = true
	if _, err := k.attach(t.Context(), v, iscsiVolumeSource(v)); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(reported, []v1.UniqueVolumeName{name}) {
		t.Errorf("the last report before the login has %q in use, want %s", reported, name)
	}
	reports = 0
	if _, err := k.attach(t.Context(), v, iscsiVolumeSource(v)); err != nil || reports != 0 {
		t.Errorf("container restart: got %v, want success without API requests", err)
	}
	if mustReleasePodVolumes(t, k, "a"); len(k.InUse()) != 0 || changed != 1 {
		t.Errorf("got %q in use and %d Changed calls, want none and 1", k.InUse(), changed)
	}
	v.PV.Spec.AccessModes = []v1.PersistentVolumeAccessMode{v1.ReadOnlyMany}
	if _, err := k.attach(t.Context(), v, iscsiVolumeSource(v)); err != nil || reports != 0 {
		t.Errorf("ReadOnlyMany: got %v, want success without API requests", err)
	}
	mustReleasePodVolumes(t, k, "a")
}

func TestMount_WritesNothingWithoutPermission(t *testing.T) {
	k, _ := newFakeTarget(t)
	refusal := errors.New("the exemption is not recorded")
	v := newTestVolume(k, "a", volumeSourceWithPortal("192.0.2.9"))
	v.BeforeWrite = func(context.Context, *kind.Volume) error { return refusal }
	if _, err := k.Mount(t.Context(), v); !errors.Is(err, refusal) {
		t.Errorf("got %v, want the refusal before the disk is formatted or mounted", err)
	}
}
