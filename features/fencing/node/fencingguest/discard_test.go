package fencingguest

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/iscsi"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/nfs"
)

const (
	podsDir   = "/tmp/pods"
	blockSize = 64 << 10
	// The first write is delayed by an expiry that ends with a renewal. The others follow the expiry that ends with fencing.
	delayedWrite, syncedWrite, cachedWrite = "delayed.", "inflight", "dirtypgs"
)

// runWriter is a pod's process. It appends a block for each word on standard input, and answers when the block is in the
// page cache.
func runWriter(path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		_, err = file.WriteAt(make([]byte, 4*blockSize), 0)
	}
	if err == nil {
		err = file.Sync()
	}
	for words := bufio.NewScanner(os.Stdin); err == nil; {
		if fmt.Println(); !words.Scan() {
			break
		}
		_, err = file.Write(bytes.Repeat(words.Bytes(), blockSize/len(words.Bytes())))
		if words.Text() != cachedWrite {
			go func() { _ = file.Sync() }()
		}
	}
	return err
}

// startWriter returns functions that give the writer a word, and that kill it and wait for its exit.
func startWriter(t *testing.T, path string) (write func(string), stop func(context.Context) error) {
	cmd := child("writer", path)
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	awaitAnswer := func() {
		must(t, out.(*os.File).SetReadDeadline(time.Now().Add(patience)))
		_, err := out.Read(make([]byte, 1))
		must(t, err)
	}
	awaitAnswer()
	write = func(word string) {
		_, err := fmt.Fprintln(in, word)
		must(t, err)
		awaitAnswer()
	}
	return write, func(context.Context) error {
		err := cmd.Process.Kill()
		_ = cmd.Wait() // It reports the signal.
		return err
	}
}

// blocked reports whether the packet filter drops what the host sends to a server.
func blocked(t *testing.T, server netip.AddrPort) bool {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(server))
	must(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte{0})
	return errors.Is(err, unix.EPERM)
}

// expireLease renews a lease once and waits until the kernel has ended it. The result opens the filter again.
func expireLease(t *testing.T, server netip.AddrPort) (reopen func()) {
	filter, err := packetfilter.New()
	must(t, err)
	apply := func(mode packetfilter.Mode) {
		_, err := filter.Apply(packetfilter.Rules{Mode: mode, Storage: []netip.AddrPort{server}})
		must(t, err)
	}
	apply(packetfilter.Open)
	var timers packetfilter.Timers
	timer, err := timers.Start(0)
	must(t, err)
	must(t, timers.Confirm(timer))
	apply(packetfilter.Leased)
	poll.Until(t, patience, "the lease expires", func() bool { return blocked(t, server) }, poll.Every(250*time.Millisecond))
	return func() { apply(packetfilter.Open); must(t, filter.Close()) }
}

// awaitSendQueue waits until TCP has, or no longer has, a block of data for a server.
func awaitSendQueue(t *testing.T, server netip.AddrPort, want bool) {
	t.Helper()
	poll.UntilEqual(t, patience, "whether data waits in the send queue", want, func() bool {
		sockets, err := netlink.SocketDiagTCP(unix.AF_INET)
		must(t, err)
		return slices.ContainsFunc(sockets, func(s *netlink.Socket) bool { return s.ID.DestinationPort == server.Port() && s.WQueue >= 1024 })
	}, poll.Every(100*time.Millisecond))
}

func newVolume(t *testing.T, source v1.PersistentVolumeSource, mode v1.PersistentVolumeMode) *kind.Volume {
	must(t, os.MkdirAll(podsDir+"/db/volumes", 0o755))
	return &kind.Volume{
		Pod: &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "db"}}, Name: "data", Dir: podsDir + "/db/volumes/data",
		PV:   &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{PersistentVolumeSource: source, VolumeMode: &mode}},
		Warn: func(reason, message string) { t.Errorf("got the event %s: %s", reason, message) },
	}
}

// mount returns the path to which the pod writes, and the volume as noded finds it on the host.
func mount(t *testing.T, plugin kind.Kind, v *kind.Volume) (string, discard.Volume) {
	location, err := plugin.Mount(t.Context(), v)
	must(t, err)
	var devices []string
	if lister, ok := plugin.(kind.BlockDeviceLister); ok {
		devices, err = lister.BlockDevices(v.Pod.UID)
		must(t, err)
	}
	host, err := discard.ReadHost(podsDir)
	must(t, err)
	found := host.VolumesOf(string(v.Pod.UID), devices)
	if len(found) != 1 || len(found[0].Servers) != 1 || found[0].UnknownServers || found[0].Unfilterable {
		t.Fatalf("got the volumes %+v, want one with one server", found)
	}
	if location.Block {
		return location.Path, found[0]
	}
	return location.Path + "/file", found[0]
}

// checkNoLateWrite fences a writer. stored is the file in which the server keeps the volume's data. With keepOpen,
// the writer exits only after the discard, so that closing its file does not start the writeback.
func checkNoLateWrite(t *testing.T, plugin kind.Kind, v *kind.Volume, stored string, keepOpen bool) {
	read := func(path string) []byte {
		data, err := os.ReadFile(path)
		must(t, err)
		return data
	}
	path, volume := mount(t, plugin, v)
	server := volume.Servers[0]
	write, stop := startWriter(t, path)

	// Without a discard the write arrives late, which also shows that this test can see such a write.
	reopen := expireLease(t, server)
	write(delayedWrite)
	awaitSendQueue(t, server, true)
	if bytes.Contains(read(stored), []byte(delayedWrite)) {
		t.Fatal("a write passed the expired filter")
	}
	reopen()
	unix.Sync()
	if !bytes.Contains(read(stored), []byte(delayedWrite)) {
		t.Fatal("an expiry without a discard lost a write")
	}

	reopen = expireLease(t, server)
	write(syncedWrite)
	awaitSendQueue(t, server, true)
	write(cachedWrite)
	before, began := read(stored), time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	plan := discard.Plan{
		Volumes: []discard.Volume{volume}, Stop: stop,
		Progress: func(step string) { t.Logf("%5.1f s: %s", time.Since(began).Seconds(), step) },
		Release: func(ctx context.Context) error {
			if !volume.NeedsRelease() {
				return nil
			}
			return plugin.Release(ctx, v.Pod.UID)
		},
	}
	if !keepOpen { // The second run is then like one after a crash of noded.
		must(t, discard.Run(ctx, plan))
	}
	plan.Stop = func(context.Context) error { return nil }
	must(t, discard.Run(ctx, plan))
	reopen()
	if keepOpen {
		must(t, stop(ctx))
	}
	unix.Sync()
	must(t, plugin.Release(ctx, v.Pod.UID))
	awaitSendQueue(t, server, false)
	if !bytes.Equal(read(stored), before) {
		t.Error("the server received a write after the discard")
	}

	path, _ = mount(t, plugin, v)
	data := read(path)
	for word, want := range map[string]bool{delayedWrite: true, syncedWrite: false, cachedWrite: false} {
		if got := bytes.Contains(data, []byte(word)); got != want {
			t.Errorf("the next mount has the write %q: got %v, want %v", word, got, want)
		}
	}
	must(t, plugin.Release(ctx, v.Pod.UID))
}

func TestDiscard_NFS(t *testing.T) {
	export := startNFSServer(t)
	v := newVolume(t, v1.PersistentVolumeSource{NFS: &v1.NFSVolumeSource{Server: serverIP, Path: "/"}}, v1.PersistentVolumeFilesystem)
	for _, keepOpen := range []bool{false, true} {
		checkNoLateWrite(t, nfs.New(podsDir, slog.Default()), v, export+"/file", keepOpen)
	}
}

func iscsiVolume(t *testing.T, name string, mode v1.PersistentVolumeMode) (v *kind.Volume, image string) {
	iqn, image := startISCSITarget(t, name)
	return newVolume(t, v1.PersistentVolumeSource{ISCSI: &v1.ISCSIPersistentVolumeSource{TargetPortal: serverIP, IQN: iqn}}, mode), image
}

func TestDiscard_ISCSIWithExt4(t *testing.T) {
	v, image := iscsiVolume(t, "ext4", v1.PersistentVolumeFilesystem)
	checkNoLateWrite(t, iscsi.New(podsDir, nil), v, image, false)
}

// With queue_if_no_path, a multipath device keeps the requests of a deleted disk until it gets a new one.
func TestDiscard_RawMultipathDevice(t *testing.T) {
	v, image := iscsiVolume(t, "raw", v1.PersistentVolumeBlock)
	plugin := iscsi.New(podsDir, nil)
	_, disk := mount(t, plugin, v)
	sectors, err := os.ReadFile(filepath.Join(disk.Block, "size"))
	must(t, err)
	table := fmt.Sprintf("0 %s multipath 1 queue_if_no_path 0 1 1 round-robin 0 1 1 %s 1", strings.TrimSpace(string(sectors)), disk.Device)
	run(t, "dmsetup", "create", "--noudevsync", "--noudevrules", "--uuid", "mpath-test", "--table", table, "mpatha")
	checkNoLateWrite(t, plugin, v, image, false)
}
