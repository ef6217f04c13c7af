package enroll

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// No test may run on the main thread: /proc/self shows its namespaces, and enterIsolatedNamespaces changes those of its thread.
func init() { runtime.LockOSThread() }

const hostAddress = "192.0.2.1"

// stoppedSystemdUnit is a systemd on which controld does not run and cannot be started.
type stoppedSystemdUnit struct{ systemd }

func (stoppedSystemdUnit) Close() {}

func (stoppedSystemdUnit) GetUnitPropertyContext(context.Context, string, string) (*dbus.Property, error) {
	state := dbus.PropDescription("inactive") // Only its value is read.
	return &state, nil
}

func (stoppedSystemdUnit) ReloadContext(context.Context) error {
	return errors.New("this test starts no unit")
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// enterIsolatedNamespaces gives the calling goroutine an empty /etc, the address hostAddress and a stoppedSystemdUnit. Other goroutines keep
// the namespaces of the process, so HTTP and Raft clients still reach the test's servers on the loopback interface.
func enterIsolatedNamespaces(t *testing.T) {
	t.Helper()
	prerequisite.Namespaces(t)
	runtime.LockOSThread() // The thread and its namespaces end with the test.
	if err := unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET); err != nil {
		t.Fatalf("create namespaces: %v", err)
	}
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(t, unix.Mount("tmpfs", "/etc", "tmpfs", 0, ""))
	lo, err := netlink.LinkByName("lo")
	must(t, err)
	must(t, netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(hostAddress))}))
	connect := connectSystemd
	t.Cleanup(func() { connectSystemd = connect })
	connectSystemd = func(context.Context) (systemd, error) { return stoppedSystemdUnit{}, nil }
}

func TestInit_FailsWhenStateDiskIsMissing(t *testing.T) {
	enterIsolatedNamespaces(t)
	touch(t, "/", peer.AdminKubeconfig)
	c := peer.Default()
	c.StateDir = t.TempDir() // the empty mount point
	err := Init(t.Context(), InitOptions{Config: c, Name: "a", Advertise: hostAddress, Cluster: peer.Cluster{NodePortRange: "30000-32767"}, Out: io.Discard})
	if err == nil || !strings.Contains(err.Error(), "mount the disk") {
		t.Errorf("got %v, want the advice to mount the disk", err)
	}
	if files, err := os.ReadDir(c.StateDir); len(files) > 0 || err != nil {
		t.Errorf("got %v and %v in the mount point, want it empty", files, err)
	}
	if b, err := os.ReadFile(peer.AdminKubeconfig); len(b) > 0 || err != nil {
		t.Errorf("got an admin kubeconfig of %d bytes and %v, want the empty file unchanged", len(b), err)
	}
}

// startRaftMember writes the identity and certificates of a peer, and opens its Raft node on the loopback interface.
func startRaftMember(t *testing.T, authorities *pki.Bundle, name string) (peer.Config, raftfsm.Member, *raftfsm.Node) {
	t.Helper()
	c := peer.Default()
	c.StateDir = t.TempDir()
	id, err := peer.NewID()
	must(t, err)
	raftID, err := raftfsm.ParsePeerID(id)
	must(t, err)
	dir := pki.Dir(filepath.Join(c.StateDir, "pki"))
	must(t, authorities.Write(dir), peer.WriteIdentity(c.StateDir, peer.Identity{ID: id, Name: name, Address: hostAddress, Phase: peer.PhaseMember,
		Cluster: peer.Cluster{ClusterCIDR: "10.244.0.0/16", ServiceCIDR: "10.96.0.0/16", NodePortRange: "30000-32767"}}))
	_, err = pki.EnsureHost(dir, pki.Host{Name: name, ID: id, ServiceIP: net.IPv4(10, 96, 0, 1)}, time.Now())
	must(t, err)
	pair, err := tls.LoadX509KeyPair(dir.Peer().Cert, dir.Peer().Key)
	must(t, err)
	ca, err := os.ReadFile(dir.PeerCACert())
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	free, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, free.Close())
	member := raftfsm.Member{ID: raftID, Name: name, PeerAddr: free.Addr().String()}
	node, err := raftfsm.Open(raftfsm.Config{Dir: raftDir(c), ID: raftID, Name: name, Store: store.New(store.Options{}),
		ListenPeer: member.PeerAddr, AdvertisePeer: member.PeerAddr, HeartbeatTimeout: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
		TLS: func() (server, client *tls.Config, err error) {
			return &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: roots}, &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots}, nil
		}})
	must(t, err)
	t.Cleanup(func() { _ = node.Close() })
	return c, member, node
}

func TestRecover_RefusedWhileAnotherPeerLeads(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	authorities, err := pki.NewBundle(time.Now())
	must(t, err)
	_, _, leader := startRaftMember(t, authorities, "a")
	c, member, local := startRaftMember(t, authorities, "b")
	must(t, leader.Bootstrap(ctx))
	must(t, leader.AddNonvoter(ctx, member))
	must(t, wait(ctx, io.Discard, "b to know both members", func(context.Context) (bool, string, error) { return len(local.Members()) == 2, "", nil }))
	must(t, local.Close())

	enterIsolatedNamespaces(t)
	var out strings.Builder
	err = Recover(ctx, RecoverOptions{Config: c, AcceptDataLoss: true, Out: &out})
	if err == nil || !strings.Contains(err.Error(), "the cluster has a leader, a") {
		t.Errorf("got %v after the output %q, want a refusal that names the leader", err, out.String())
	}
	state, err := raftfsm.ReadOffline(raftDir(c), slog.New(slog.DiscardHandler))
	must(t, err)
	if got, want := state.Cluster, leader.ClusterID(); got != want {
		t.Errorf("got the cluster ID %x on disk, want it to stay %x", got, want)
	}
}
