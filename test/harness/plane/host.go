package plane

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	schedulerv1 "k8s.io/kube-scheduler/config/v1"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// bridgeAddress is the test's own address on the network of several hosts.
const bridgeAddress = "198.51.100.254"

// host is where one peer's processes run.
type host struct {
	name, addr       string
	netnsPath        string // path of the network namespace, or empty for the test's own
	cgroup           string // directory of the cgroup for new processes, or empty for the test's own
	dir              string // state directory, with certificates under pki as in controld
	pki              pki.Dir
	kubeconfig       string   // an administrator's, for this host's API
	apiServerProcess *Process // what serves the API
	extenders        []schedulerv1.Extender
}

func (h *host) url() string { return "https://" + net.JoinHostPort(h.addr, apiPort) }

func (h *host) auditLog() string { return filepath.Join(h.dir, "audit", "audit.log") }

// createHosts creates n hosts. A single host is an address in the test's network namespace. Multiple hosts each get a
// namespace attached to a bridge. They use documentation address ranges, because the API rejects endpoints in
// 127.0.0.0/8.
func createHosts(t testing.TB, name string, n int) []*host {
	t.Helper()
	all := make([]*host, n)
	for i := range all {
		dir := t.TempDir()
		all[i] = &host{name: fmt.Sprintf("%s-%d", name, i+1), addr: fmt.Sprintf("198.51.100.%d", i+1), dir: dir, pki: pki.Dir(filepath.Join(dir, "pki"))}
	}
	if n == 1 {
		all[0].addr = "192.0.2.1"
		if name == matchedControld || name == matchedUpstream { // These run at the same time as Tripod.
			all[0].addr = "192.0.2.2"
		}
		lo, err := netlink.LinkByName("lo")
		must(t, err)
		must(t, netlink.AddrReplace(lo, address(t, all[0].addr+"/32")))
		return all
	}
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "hosts", Flags: net.FlagUp}}
	must(t, netlink.LinkAdd(bridge))
	t.Cleanup(func() { must(t, netlink.LinkDel(bridge)) })
	must(t, netlink.AddrAdd(bridge, address(t, bridgeAddress+"/24")))
	for i, h := range all {
		h.attachToBridge(t, bridge, fmt.Sprintf("host%d", i+1))
	}
	return all
}

// attachToBridge gives h a network namespace, with a link to the bridge.
func (h *host) attachToBridge(t testing.TB, bridge netlink.Link, port string) {
	t.Helper()
	holder := exec.Command("sleep", "infinity")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	must(t, holder.Start())
	t.Cleanup(func() {
		_ = holder.Process.Kill() // it may have ended
		_ = holder.Wait()         // with that signal
	})
	h.netnsPath = fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid)
	ns, err := netns.GetFromPath(h.netnsPath)
	must(t, err)
	defer ns.Close()
	link := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: port, Flags: net.FlagUp, MasterIndex: bridge.Attrs().Index}, PeerName: "eth0", PeerNamespace: netlink.NsFd(ns)}
	must(t, netlink.LinkAdd(link))
	t.Cleanup(func() { must(t, netlink.LinkDel(link)) }) // namespace deletion is asynchronous and would keep the link name in use
	inside, err := netlink.NewHandleAt(ns, syscall.NETLINK_ROUTE)
	must(t, err)
	defer inside.Close()
	for _, name := range []string{"lo", "eth0"} {
		l, err := inside.LinkByName(name)
		must(t, err)
		must(t, inside.LinkSetUp(l))
		if name == "eth0" {
			must(t, inside.AddrAdd(l, address(t, h.addr+"/24")))
		}
	}
}

func address(t testing.TB, cidr string) *netlink.Addr {
	t.Helper()
	a, err := netlink.ParseAddr(cidr)
	must(t, err)
	return a
}

// writeCredentials writes the cluster's CAs, the host's certificates and an admin kubeconfig, and returns the host's
// identity.
func (h *host) writeCredentials(t testing.TB, authorities *pki.Bundle) peer.Identity {
	t.Helper()
	id := peer.Identity{Name: h.name, Address: h.addr, Cluster: cluster}
	var err error
	id.ID, err = peer.NewID()
	must(t, err)
	must(t, authorities.Write(h.pki))
	service, err := cluster.FirstServiceIP()
	must(t, err)
	now := time.Now()
	_, err = pki.EnsureHost(h.pki, pki.Host{Name: id.Name, ID: id.ID, ServiceIP: service, Addresses: []net.IP{net.ParseIP(h.addr)}}, now)
	must(t, err)
	ca, err := h.pki.Authority()
	must(t, err)
	k, err := pki.AdminKubeconfig(ca, h.url(), "admin", now)
	must(t, err)
	h.kubeconfig = filepath.Join(h.dir, "admin.kubeconfig")
	must(t, os.WriteFile(h.kubeconfig, k, 0o600))
	return id
}

// writeConfig puts a configuration into a file of the host's and returns its path.
func (h *host) writeConfig(t testing.TB, name string, conf any) string {
	t.Helper()
	b, err := json.MarshalIndent(conf, "", "  ") // JSON is valid YAML
	must(t, err)
	path := filepath.Join(h.dir, name)
	must(t, os.WriteFile(path, b, 0o600))
	return path
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
