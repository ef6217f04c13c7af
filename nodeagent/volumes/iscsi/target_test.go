package iscsi

import (
	"bytes"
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

const (
	iqn      = "iqn.2026-01.example:disks"
	user     = "node-1"
	password = "only-for-the-target"
)

// startKernelTarget creates a kernel iSCSI target with CHAP, two empty LUNs and two portals, and starts iscsid. This
// works only in the QEMU guest, where test/harness/guest/storage runs these tests. Elsewhere it returns nil.
func startKernelTarget(t *testing.T, secret map[string][]byte) *Kind {
	t.Helper()
	if os.Getenv("TRIPOD_GUEST") == "" {
		return nil
	}
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(path, text string) { t.Helper(); ok(os.WriteFile(path, []byte(text), 0o600)) }
	const target = "/sys/kernel/config/target"
	if err := unix.Mount("configfs", "/sys/kernel/config", "configfs", 0, ""); err != nil && !errors.Is(err, unix.EBUSY) {
		t.Fatal(err)
	}
	group := target + "/iscsi/" + iqn + "/tpgt_1"
	if _, err := os.Stat(group); err != nil {
		ok(os.MkdirAll(target+"/iscsi", 0o755))
		ok(os.Mkdir(target+"/iscsi/"+iqn, 0o755))
		ok(os.Mkdir(group, 0o755))
		for i, name := range []string{"one", "two"} {
			write("/tmp/"+name, "")
			ok(os.Truncate("/tmp/"+name, 64<<20))
			ok(os.MkdirAll(target+"/core/fileio_0/"+name, 0o755))
			write(target+"/core/fileio_0/"+name+"/control", "fd_dev_name=/tmp/"+name+",fd_dev_size=67108864")
			write(target+"/core/fileio_0/"+name+"/enable", "1")
			lun := group + "/lun/lun_" + string(rune('0'+i))
			ok(os.Mkdir(lun, 0o755))
			ok(os.Symlink(target+"/core/fileio_0/"+name, lun+"/disk"))
		}
		for name, value := range map[string]string{"authentication": "1", "generate_node_acls": "1", "cache_dynamic_acls": "1", "demo_mode_write_protect": "0"} {
			write(group+"/attrib/"+name, value)
		}
		write(group+"/auth/userid", user)
		write(group+"/auth/password", password)
		ok(os.Mkdir(group+"/np/127.0.0.1:3260", 0o755))
		ok(os.Mkdir(group+"/np/127.0.0.2:3260", 0o755))
		write(group+"/enable", "1")
		ok(os.MkdirAll("/run/lock/iscsi", 0o755))
		write("/etc/passwd", "root:x:0:0:root:/:/bin/sh\n") // iscsid looks up its client's user name
		write("/etc/iscsi/initiatorname.iscsi", "InitiatorName=iqn.2026-01.example:"+user+"\n")
	}
	var output bytes.Buffer
	daemon := exec.Command("iscsid", "-f")
	daemon.Stdout, daemon.Stderr = &output, &output
	ok(daemon.Start())
	t.Cleanup(func() {
		_ = daemon.Process.Kill()
		_ = daemon.Wait()
		if strings.Contains(output.String(), password) {
			t.Error("the password is in a log")
		}
		if t.Failed() {
			t.Logf("iscsid: %s", &output)
		}
	})
	k := New(t.TempDir(), func(_ context.Context, namespace, name string) (map[string][]byte, error) {
		if namespace != "ns" || name != "chap" {
			t.Errorf("got secret %s/%s, want ns/chap", namespace, name)
		}
		return secret, nil
	})
	k.timeouts.attach, k.timeouts.unmount, k.timeouts.logout, k.timeouts.releaseVolume = 10*time.Minute, 10*time.Minute, 10*time.Minute, 20*time.Minute // an emulated CPU on a busy machine is slow
	return k
}

func chapSource(lun int32) *v1.ISCSIVolumeSource {
	return &v1.ISCSIVolumeSource{TargetPortal: "127.0.0.1", IQN: iqn, Lun: lun, SessionCHAPAuth: true, SecretRef: &v1.LocalObjectReference{Name: "chap"}}
}

var validSecret = map[string][]byte{"node.session.auth.username": []byte(user), "node.session.auth.password": []byte(password)}

// hostLeftovers returns the sessions, node records and devices that exist on this host.
func hostLeftovers() (out []string) {
	for _, p := range []string{"/sys/class/iscsi_session/*", "/etc/iscsi/nodes/*/*", "/var/lib/iscsi/nodes/*/*", "/sys/block/sd*", "/sys/block/dm-*"} {
		found, _ := filepath.Glob(p)
		out = append(out, found...)
	}
	return out
}

func TestKernelPods_MountLUNs(t *testing.T) {
	k := startKernelTarget(t, validSecret)
	if k == nil {
		return
	}
	group := int64(4242)
	for i, uid := range []types.UID{"a", "b", "b"} { // b's container starts twice
		v := newTestVolume(k, uid, chapSource(int32(min(i, 1))))
		v.Pod.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: &group}
		place, err := k.Mount(t.Context(), v)
		if err != nil {
			t.Fatal(err)
		}
		name := place.Path + "/" + string(uid)
		if b, _ := os.ReadFile(name); i == 2 && string(b) != "x" {
			t.Errorf("got %q, want the data from before the restart", b)
		}
		if err := os.WriteFile(name, []byte("x"), 0o644); err != nil {
			t.Error(err)
		}
		var st unix.Stat_t
		if err := unix.Stat(name, &st); err != nil || st.Gid != 4242 {
			t.Errorf("%s: got group %d, %v, want 4242", name, st.Gid, err)
		}
		if disks, _ := filepath.Glob("/sys/block/sd*"); len(disks) != min(i, 1)+1 {
			t.Errorf("got disks %q, want only those that pods use", disks)
		}
	}
	records, _ := filepath.Glob("/etc/iscsi/nodes/*/*")
	debian13Records, _ := filepath.Glob("/var/lib/iscsi/nodes/*/*")
	records = append(records, debian13Records...)
	for _, r := range records {
		fi, err := os.Stat(r)
		b, _ := os.ReadFile(r)
		if err != nil || fi.Mode().Perm() != 0o600 || !strings.Contains(string(b), password) {
			t.Errorf("%s: got mode %v, %v, want 0600 and the password in the record", r, fi.Mode(), err)
		}
	}
	if len(records) != 1 {
		t.Errorf("got records %q, want one", records)
	}
	restarted := New(k.podsDir, nil) // noded was killed
	restarted.timeouts = k.timeouts
	if _, err := restarted.Mount(t.Context(), newTestVolume(k, "a", chapSource(0))); err != nil {
		t.Error(err)
	}
	for i, uid := range []types.UID{"a", "b"} {
		if disks, _ := filepath.Glob("/sys/block/sd*"); len(disks) != 2-i {
			t.Errorf("before releasing pod %s: got disks %q, want one per remaining pod", uid, disks)
		}
		if err := restarted.Release(t.Context(), uid); err != nil {
			t.Error(err)
		}
	}
	if l := hostLeftovers(); len(l) != 0 || len(restarted.Pods()) != 0 {
		t.Errorf("got leftovers %q and pods %q, want none", l, restarted.Pods())
	}
	// The next pod uses the LUN as a raw block volume and sees the file system.
	block := v1.PersistentVolumeBlock
	v := newTestVolume(k, "c", nil)
	v.Source, v.PV = nil, &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{VolumeMode: &block, PersistentVolumeSource: v1.PersistentVolumeSource{
		ISCSI: &v1.ISCSIPersistentVolumeSource{TargetPortal: "127.0.0.1:3260", IQN: iqn, SessionCHAPAuth: true, SecretRef: &v1.SecretReference{Name: "chap", Namespace: "ns"}}}}}
	place, err := k.Mount(t.Context(), v)
	if err != nil || !place.Block {
		t.Fatal(place, err)
	}
	f, err := os.Open(place.Path)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2)
	if _, err := f.ReadAt(b, 1024+0x38); err != nil || b[0] != 0x53 || b[1] != 0xef {
		t.Errorf("got %x, %v, want the ext4 magic number", b, err)
	}
	f.Close()
	if err := k.Release(t.Context(), "c"); err != nil || len(hostLeftovers()) != 0 {
		t.Errorf("got leftovers %q, %v, want none", hostLeftovers(), err)
	}
}

func TestKernelTarget_WrongPassword(t *testing.T) {
	k := startKernelTarget(t, map[string][]byte{"node.session.auth.username": []byte(user), "node.session.auth.password": []byte("not-" + password)})
	if k == nil {
		return
	}
	_, err := k.Mount(t.Context(), newTestVolume(k, "a", chapSource(0)))
	if err == nil || !strings.Contains(err.Error(), "authorization") || strings.Contains(err.Error(), password) {
		t.Errorf("got %v, want an authorization error without the password", err)
	}
	if err := k.Release(t.Context(), "a"); err != nil || len(hostLeftovers()) != 0 {
		t.Errorf("got leftovers %q, %v, want none", hostLeftovers(), err)
	}
}

// Operators usually run a discovery first, which leaves node records without a password.
func TestKernelTarget_AfterDiscovery(t *testing.T) {
	k := startKernelTarget(t, validSecret)
	if k == nil {
		return
	}
	if out, err := exec.Command("iscsiadm", "-m", "discovery", "-t", "sendtargets", "-p", "127.0.0.1").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	defer func() { _ = exec.Command("iscsiadm", "-m", "node", "-o", "delete").Run() }()
	before := hostLeftovers()
	if len(before) != 2 {
		t.Fatalf("got discovered records %q, want 2", before)
	}
	if _, err := k.Mount(t.Context(), newTestVolume(k, "a", chapSource(0))); err != nil {
		t.Fatal(err)
	}
	if err := k.Release(t.Context(), "a"); err != nil || !slices.Equal(hostLeftovers(), before) {
		t.Errorf("got %q, %v, want only the discovered records", hostLeftovers(), err)
	}
	for _, r := range before {
		if b, err := os.ReadFile(r + "/default"); err != nil || strings.Contains(string(b), password) {
			t.Errorf("%s: got error %v, want a readable record without the password", r, err)
		}
	}
}

// With two portals the kernel sees a LUN twice, and multipathd combines the paths into one device.
func TestKernelTarget_Multipath(t *testing.T) {
	k := startKernelTarget(t, validSecret)
	if k == nil {
		return
	}
	src := chapSource(1)
	src.Portals = []string{"127.0.0.2"}
	v := newTestVolume(k, "a", src)
	if _, err := k.Mount(t.Context(), v); err == nil || !strings.Contains(err.Error(), "multipath-tools") {
		t.Errorf("without multipathd: got %v, want advice to install multipath-tools", err)
	}
	sessions, _ := k.initiator.sessionsForTarget(iqn)
	paths := k.initiator.lunPaths(sessions, "1")
	if len(paths) != 2 {
		t.Fatalf("got paths %q, want 2", paths)
	}
	table := "0 131072 multipath 0 0 1 1 round-robin 0 2 1 " + readSysfsAttribute(paths[0], "dev") + " 1 " + readSysfsAttribute(paths[1], "dev") + " 1"
	if out, err := exec.Command("dmsetup", "create", "--noudevsync", "--noudevrules", "--uuid", "mpath-test", "--table", table, "mpatha").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	place, err := k.Mount(t.Context(), v)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := exec.Command("dmsetup", "info", "--columns", "--noheadings", "--options", "open", "mpatha").CombinedOutput(); strings.TrimSpace(string(b)) != "1" {
		t.Errorf("volume at %s: got open count %s, %v for the multipath device, want 1", place.Path, b, err)
	}
	if err := k.Release(t.Context(), "a"); err != nil || len(hostLeftovers()) != 0 {
		t.Errorf("got leftovers %q, %v, want none", hostLeftovers(), err)
	}
}
