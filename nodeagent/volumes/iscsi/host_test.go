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
)

// record is what open-iscsi 2.1.8 writes for `-o new`, shortened.
const record = `# BEGIN RECORD 2.1.8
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

// target has an iscsiadm that does with files what the real one has the kernel do, and notes how it is called. Nobody
// answers at 192.0.2.8. Where there is a pipe "slow", a login waits for it.
func target(t *testing.T) (k *Kind, calls func() string) {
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
	for name, text := range map[string]string{"iscsiadm": script, "iscsid": daemon, "record": record, "sdx": "", "calls": ""} {
		if err := os.WriteFile(filepath.Join(top, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", top+":"+os.Getenv("PATH"))
	k = New(top+"/pods", func(context.Context, string, string) (map[string][]byte, error) { return right, nil })
	k.host = host{sys: top + "/sys", dev: top, db: top + "/db", oldDB: top + "/etc/nodes"}
	return k, func() string {
		b, _ := os.ReadFile(top + "/calls")
		_ = os.WriteFile(top+"/calls", nil, 0o600)
		return string(b)
	}
}

// there is what a target has on the host of target's iscsiadm.
func there(k *Kind) (out []string) {
	for _, p := range []string{"/class/iscsi_session/*", "/../db/*/*"} {
		found, _ := filepath.Glob(k.host.sys + p)
		out = append(out, found...)
	}
	return out
}

func attach(t *testing.T, k *Kind, uid types.UID, src *v1.ISCSIVolumeSource) {
	t.Helper()
	v := volume(k, uid, src)
	if dev, err := k.attach(t.Context(), v, source(v)); err != nil || dev != k.host.dev+"/sdx" {
		t.Fatalf("%s, %v", dev, err)
	}
}

func release(t *testing.T, k *Kind, uid types.UID) {
	t.Helper()
	if err := k.Release(t.Context(), uid); err != nil {
		t.Fatal(err)
	}
}

func at(portal string) *v1.ISCSIVolumeSource {
	return &v1.ISCSIVolumeSource{TargetPortal: portal, IQN: iqn, Lun: 3, SessionCHAPAuth: true, SecretRef: &v1.LocalObjectReference{Name: "chap"}}
}

func TestATargetIsLoggedInToAsLongAsPodsUseIt(t *testing.T) {
	k, calls := target(t)
	src := at("192.0.2.8")
	src.Portals = []string{"192.0.2.9:3260"}
	attach(t, k, "a", src)
	got := calls()
	if !strings.Contains(got, "-T "+iqn+" -p 192.0.2.9:3260 -I default --login\n") || strings.Contains(got, password) {
		t.Errorf("called by %s", got)
	}
	files, _ := filepath.Glob(k.host.db + "/*/*9,3260")
	text, err := os.ReadFile(files[0])
	if err != nil || !strings.Contains(string(text), "node.session.auth.password = "+password+"\n") || !strings.Contains(string(text), "node.session.scan = manual\n") {
		t.Errorf("%v: %s", err, text)
	}
	if fi, err := os.Stat(files[0]); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", fi, err)
	}
	if attach(t, k, "b", src); !strings.Contains(calls(), "192.0.2.8:3260 -I default --login\n") {
		t.Error("the second pod does not try the portal that was down")
	}
	if attach(t, k, "b", src); calls() != "" {
		t.Error("a container's start logs in again")
	}
	again := New(k.root, nil) // noded was restarted
	again.host = k.host
	if release(t, again, "a"); calls() != "" || len(again.Pods()) != 1 {
		t.Error("b's disk was taken away")
	}
	again.wait.logout = time.Millisecond // on a busy host iscsid takes longer than anybody waits
	if err := again.Release(t.Context(), "b"); err == nil || len(again.Pods()) != 1 {
		t.Errorf("a target that may still be logged in to is forgotten: %v", err)
	}
	again.wait = k.wait
	if release(t, again, "b"); len(there(k)) != 0 || len(again.Pods()) != 0 {
		t.Errorf("the last pod left %q", there(k))
	}
}

// A session of the host's operator is the operator's.
func TestASessionOfTheHostStays(t *testing.T) {
	k, calls := target(t)
	if err := iscsiadm(t.Context(), "-m", "node", "-T", iqn, "-p", "192.0.2.9:3260", "--login"); err != nil {
		t.Fatal(err)
	}
	calls()
	src := at("192.0.2.9")
	src.Portals = []string{"192.0.2.10"}
	attach(t, k, "a", src)
	if release(t, k, "a"); calls() != "" {
		t.Error("it was touched")
	}
}

// Volumes may name the same target by further addresses. The session that they share ends with the last of them,
// whichever made it.
func TestVolumesThatNameATargetByOtherPortals(t *testing.T) {
	k, _ := target(t)
	attach(t, k, "a", at("192.0.2.9"))
	other := at("192.0.2.8") // where nobody answers
	other.Portals, other.ISCSIInterface = []string{"192.0.2.9"}, "storage"
	attach(t, k, "b", other)
	if s, _ := filepath.Glob(k.host.sys + "/class/iscsi_session/*"); len(s) != 1 {
		t.Errorf("the host has the disk by %q", s)
	}
	release(t, k, "a")
	if release(t, k, "b"); len(there(k)) != 0 {
		t.Errorf("left: %q", there(k))
	}
}

// Others of the host may use disks of a target that noded logged in to: a driver of its maker, for one.
func TestASessionStaysWhileOthersHaveDisksOfIt(t *testing.T) {
	k, _ := target(t)
	attach(t, k, "a", at("192.0.2.9"))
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
	mounted, err := unix.Open(disk, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0) // as a mount has it
	if err == nil {
		err = errors.Join(os.Symlink(disk, k.host.dev+"/sdy"), os.MkdirAll(k.host.sys+"/class/iscsi_session/session9/device/target2:0:0/2:0:0:4/block/sdy", 0o755))
	}
	if err != nil {
		t.Fatal(err)
	}
	if release(t, k, "a"); len(there(k)) == 0 {
		t.Error("somebody's disk was taken away")
	}
	attach(t, k, "b", at("192.0.2.9"))
	_ = unix.Close(mounted)
	if release(t, k, "b"); len(k.Pods()) != 0 {
		t.Errorf("left: %q", k.Pods())
	}
}

// iscsid goes on with a login when the pod that wanted it has gone.
func TestALoginThatOutlivesItsPodIsLoggedOut(t *testing.T) {
	k, _ := target(t)
	top := k.host.dev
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
	v := volume(k, "a", at("192.0.2.9"))
	if _, err := k.attach(ctx, v, source(v)); err == nil {
		t.Fatal("a pod that has gone has a disk")
	}
	all := k.wait.release
	k.wait.release = 10 * time.Millisecond
	if err := k.Release(t.Context(), "a"); err == nil {
		t.Error("the target is given back while iscsid logs in to it")
	}
	k.wait.release = all
	if err := os.WriteFile(top+"/slow", []byte("\n"), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(top + "/ended"); err != nil {
		t.Fatal(err)
	}
	if release(t, k, "a"); len(there(k)) != 0 {
		t.Errorf("left: %q", there(k))
	}
}

// Whoever asks for a disk where the target does not answer waits for minutes.
func TestNewDisksAreAskedForWhereTheTargetAnswers(t *testing.T) {
	k, _ := target(t)
	src := at("192.0.2.9")
	src.Portals = []string{"192.0.2.10"}
	sessions := k.host.sys + "/class/iscsi_session/"
	for name, state := range map[string]string{"session9": "FAILED", "session10": "LOGGED_IN"} {
		hba, shown := k.host.sys+"/class/scsi_host/host"+name, k.host.sys+"/devices/host"+name+"/"+name
		err := errors.Join(os.MkdirAll(hba, 0o755), os.MkdirAll(shown, 0o755), os.MkdirAll(sessions+name, 0o755), os.Symlink(shown, sessions+name+"/device"),
			os.WriteFile(sessions+name+"/targetname", []byte(iqn+"\n"), 0o600), os.WriteFile(sessions+name+"/state", []byte(state+"\n"), 0o600))
		connection := shown + "/connection1:0/iscsi_connection/connection1:0"
		err = errors.Join(err, os.MkdirAll(connection, 0o755), os.WriteFile(connection+"/persistent_port", []byte("3260\n"), 0o600),
			os.WriteFile(connection+"/persistent_address", []byte("192.0.2."+strings.TrimPrefix(name, "session")+"\n"), 0o600))
		if state == "FAILED" {
			err = errors.Join(err, unix.Mkfifo(hba+"/scan", 0o600)) // whose writer waits for ever
		} else {
			err = errors.Join(err, os.MkdirAll(shown+"/target2:0:0/2:0:0:3/block/sdx", 0o755))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	v := volume(k, "a", src)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if dev, err := k.attach(ctx, v, source(v)); err != nil || dev != k.host.dev+"/sdx" {
		t.Fatalf("%s, %v", dev, err)
	}
}

// iscsiadm reads the records of all targets, and stumbles over one that another call removes.
func TestRecordsChangeMeanwhile(t *testing.T) {
	k, _ := target(t)
	fails := func() {
		if err := os.WriteFile(k.host.dev+"/fails", nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	fails()
	attach(t, k, "a", at("192.0.2.9"))
	fails()
	release(t, k, "a")
}

func TestWhatADiscoveryFoundIsUsedAndStays(t *testing.T) {
	k, _ := target(t)
	found := strings.Replace(strings.Replace(record, "= static", "= send_targets", 1), "tpgt = -1", "tpgt = 1", 1)
	file := filepath.Join(k.host.db, iqn, "192.0.2.9,3260,1", "default")
	write := func(text string) {
		t.Helper()
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write(found)
	for range 2 { // the second time noded was killed in between
		attach(t, k, "a", at("192.0.2.9"))
		if b, _ := os.ReadFile(file); strings.Count(string(b), "password = "+password+"\n") != 1 {
			t.Errorf("the record has no password: %s", b)
		}
		if err := os.RemoveAll(k.host.sys); err != nil { // the host was off
			t.Fatal(err)
		}
	}
	release(t, k, "a")
	lines := func(s string) []string { return slices.Sorted(strings.Lines(s)) }
	if b, err := os.ReadFile(file); !slices.Equal(lines(string(b)), lines(found)) {
		t.Errorf("it was\n%sand is\n%s%v", found, b, err)
	}
	write(strings.Replace(found, "= None\n", "= CHAP\nnode.session.auth.password = the operator's\n", 1))
	v := volume(k, "b", at("192.0.2.9"))
	if _, err := k.attach(t.Context(), v, source(v)); err == nil || !strings.Contains(err.Error(), "iscsiadm -m node -T "+iqn+" -o delete") {
		t.Errorf("the password of somebody else: %v", err)
	}
}

func TestPasswordsAsPeopleSaveThem(t *testing.T) {
	k, _ := target(t)
	for text, want := range map[string]string{"a = b\r\n": "a = b", "a\nb": "", "\n": "", strings.Repeat("x", 256): ""} {
		k.secret = func(context.Context, string, string) (map[string][]byte, error) {
			return map[string][]byte{"node.session.auth.username": []byte(user + "\n"), "node.session.auth.password": []byte(text)}, nil
		}
		v := volume(k, "a", at("192.0.2.9"))
		got, err := k.credentials(t.Context(), v, source(v))
		if got["node.session.auth.password"] != want || (err == nil) != (want != "") || err != nil && !strings.Contains(err.Error(), "secret ns/chap") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestPodsAreFoundWhateverTheirDirectoryIsCalled(t *testing.T) {
	k, _ := target(t)
	k.root = k.host.dev + "/disk[1]/pods"
	attach(t, k, "a", at("192.0.2.9"))
	if release(t, k, "a"); len(there(k)) != 0 {
		t.Errorf("left: %q", there(k))
	}
}

// The API lets names pass that lead out of open-iscsi's directory.
func TestANameIsNoPath(t *testing.T) {
	k, calls := target(t)
	src := at("192.0.2.9")
	src.IQN = "iqn.2026-01.example:/../.."
	v := volume(k, "a", src)
	if _, err := k.attach(t.Context(), v, source(v)); err == nil || calls() != "" || len(k.Pods()) != 0 {
		t.Errorf("%v, pods %q", err, k.Pods())
	}
}

// udev looks at a disk that was unmounted, and keeps it open for a moment. dmsetup waits for that if it is told to.
func TestUdevKeepsNoDisk(t *testing.T) {
	k, _ := target(t)
	attach(t, k, "a", at("192.0.2.9"))
	m := k.host.sys + "/class/iscsi_session/session9/device/target2:0:0/2:0:0:3/block/sdx/holders/dm-0/dm/"
	script := `#!/bin/sh
case "$*" in "remove --retry -- mpatha") echo gone >` + k.host.dev + `/removed ;; *) echo "device-mapper: remove ioctl on mpatha failed: Device or resource busy" >&2; exit 1 ;; esac
`
	if err := errors.Join(os.MkdirAll(m, 0o755), os.WriteFile(m+"uuid", []byte("mpath-3600\n"), 0o600), os.WriteFile(m+"name", []byte("mpatha\n"), 0o600),
		os.WriteFile(k.host.dev+"/dmsetup", []byte(script), 0o755)); err != nil {
		t.Fatal(err)
	}
	release(t, k, "a")
	if _, err := os.Stat(k.host.dev + "/removed"); err != nil {
		t.Error("multipathd's disk is left")
	}
}

// Every node reaches a target, and a file system that two have mounted is destroyed.
func TestADiskThatIsOneNodesIsWaitedFor(t *testing.T) {
	k, calls := target(t)
	v := volume(k, "a", at("192.0.2.9"))
	v.PV = &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{AccessModes: []v1.PersistentVolumeAccessMode{v1.ReadWriteOnce},
		PersistentVolumeSource: v1.PersistentVolumeSource{ISCSI: source(v)}}}
	v.Source = nil
	name := v1.UniqueVolumeName("kubernetes.io/csi/iscsi.tripod.dev^iqn.2026-01.example:disks:3")
	asked, free, changed := 0, false, 0
	var reported []v1.UniqueVolumeName
	k.Cluster = Cluster{Changed: func() { changed++ }, Tell: func(context.Context) (*v1.Node, error) {
		asked++
		if reported = k.InUse(); !free && len(reported) > 0 || calls() != "" {
			t.Errorf("before it is attached: in use %q", reported)
		}
		n := &v1.Node{}
		if free {
			n.Status.VolumesAttached = []v1.AttachedVolume{{Name: name}}
		}
		return n, nil
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := k.attach(ctx, v, source(v)); err == nil || !strings.Contains(err.Error(), "another one may still have it") {
		t.Errorf("another node has it: %v", err)
	}
	free = true
	if _, err := k.attach(t.Context(), v, source(v)); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(reported, []v1.UniqueVolumeName{name}) {
		t.Errorf("the last report before the login has %q in use, want %s", reported, name)
	}
	asked = 0
	if _, err := k.attach(t.Context(), v, source(v)); err != nil || asked != 0 {
		t.Errorf("a container's start needs the API: %v", err)
	}
	if release(t, k, "a"); len(k.InUse()) != 0 || changed != 1 {
		t.Errorf("in use %q, told %d times", k.InUse(), changed)
	}
	v.PV.Spec.AccessModes = []v1.PersistentVolumeAccessMode{v1.ReadOnlyMany}
	if _, err := k.attach(t.Context(), v, source(v)); err != nil || asked != 0 {
		t.Errorf("a disk that is for all: %v", err)
	}
	release(t, k, "a")
}
