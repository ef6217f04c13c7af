package network

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const (
	dnsIP              = "10.96.0.10"
	pluginDir          = "/usr/lib/cni" // installed by the package containernetworking-plugins
	externalHostNumber = 100            // host number of the machine outside the cluster
)

var (
	ipv4Only, ipv6Only            = []family{ipv4}, []family{ipv6}
	dualStack, dualStackIPv6First = []family{ipv4, ipv6}, []family{ipv6, ipv4}

	podNet          = map[family]string{ipv4: "10.244.0.0/16", ipv6: "fd00:244::/56"}
	serviceNet      = map[family]string{ipv4: "10.96.0.0/16", ipv6: "fd00:96::/112"}
	iptablesCommand = map[family]string{ipv4: "iptables", ipv6: "ip6tables"}
)

func formatForFamily(f family, i int, v4, v6 string) string {
	return fmt.Sprintf(map[family]string{ipv4: v4, ipv6: v6}[f], i)
}

func hostIP(f family, i int) string           { return formatForFamily(f, i, "192.0.2.%d", "2001:db8::%d") }
func serviceIP(f family, i int) string        { return formatForFamily(f, i, "10.96.0.%d", "fd00:96::%d") }
func joinHostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

func prefixesForFamilies(fs []family, of map[family]string) (out []netip.Prefix) {
	for _, f := range fs {
		out = append(out, netip.MustParsePrefix(of[f]))
	}
	return out
}

// siteConfig sets the IP families of a test site's pods and hosts.
type siteConfig struct {
	podFamilies, hostFamilies []family
	vxlan                     VXLANMode
	beforeFirstSync           func(*host) // optional; runs before the first sync
}

// site is two nodes and an outside host on one segment, without a default route.
type site struct {
	siteConfig
	switchNS     *netNS
	externalHost *netNS // an external host without routes to pods
	hosts        []*host
	nodes        coreinformers.NodeInformer
	store        cache.Store

	encryptionRequested bool // by the cluster's settings
}

// host is a node with one pod.
type host struct {
	*netNS
	site                      *site
	number                    int
	name                      string
	ip                        map[family]string
	podCIDRFamilies           []family
	pod                       *pod
	cniConfDir, cniBinDir     string
	ipLeaseDir, cniResultsDir string
	net                       *Network

	checkSources, encrypt bool // the security settings of the next restart
	tableOwner            *netrules.Owner
	annotations           map[string]string
	patchErr              error // if set, updates of the Node fail
}

func newSite(t *testing.T, mode VXLANMode) *site {
	t.Helper()
	return siteConfig{podFamilies: ipv4Only, hostFamilies: ipv4Only, vxlan: mode}.buildSite(t)
}

func (k siteConfig) buildSite(t *testing.T) *site {
	t.Helper()
	s := &site{siteConfig: k, switchNS: newNetNS(t), externalHost: newNetNS(t)}
	s.switchNS.sh("ip link add br0 up type bridge mcast_snooping 0")
	s.connectToSwitch(s.externalHost, externalHostNumber)
	inf := informers.NewSharedInformerFactory(fake.NewClientset(), 0)
	s.nodes = inf.Core().V1().Nodes()
	s.store = s.nodes.Informer().GetStore()
	t.Cleanup(inf.Shutdown)
	inf.Start(t.Context().Done())
	poll.Until(t, time.Minute, "the cache", s.nodes.Informer().HasSynced)
	for i := 1; i <= 2; i++ {
		h := &host{netNS: newNetNS(t), site: s, number: i, name: fmt.Sprintf("n%d", i), cniConfDir: t.TempDir(), cniBinDir: t.TempDir(), ipLeaseDir: t.TempDir(), cniResultsDir: t.TempDir()}
		h.ip = s.connectToSwitch(h.netNS, i)
		for _, p := range []string{"bridge", "host-local", "portmap", "loopback"} {
			prerequisite.Programs(t, filepath.Join(pluginDir, p))
			if err := os.Symlink(filepath.Join(pluginDir, p), filepath.Join(h.cniBinDir, p)); err != nil {
				t.Fatal(err)
			}
		}
		if k.beforeFirstSync != nil {
			k.beforeFirstSync(h)
		}
		h.assignPodCIDRs(k.podFamilies)
		s.hosts = append(s.hosts, h)
	}
	for _, h := range s.hosts {
		h.restart(k.podFamilies)
		h.pod = h.addPod()
	}
	return s
}

// connectToSwitch connects a namespace to the switch and returns its addresses.
func (s *site) connectToSwitch(m *netNS, i int) map[family]string {
	s.switchNS.sh("ip link add p%d up master br0 type veth peer name eth0 netns %s", i, m.path())
	ips, line := map[family]string{}, "echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad; ip link set eth0 up"
	for _, f := range s.hostFamilies {
		ips[f] = hostIP(f, i)
		line += "; ip address add dev eth0 " + ips[f] + map[family]string{ipv4: "/24", ipv6: "/64 nodad"}[f]
	}
	m.sh("%s", line)
	return ips
}

func (h *host) podCIDR(f family) netip.Prefix {
	return netip.MustParsePrefix(formatForFamily(f, h.number, "10.244.%d.0/24", "fd00:244:0:%d::/64"))
}

func (h *host) node() *v1.Node {
	n := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: h.name, Annotations: maps.Clone(h.annotations)}}
	for _, f := range h.podCIDRFamilies {
		n.Spec.PodCIDRs = append(n.Spec.PodCIDRs, h.podCIDR(f).String())
	}
	n.Spec.PodCIDR = n.Spec.PodCIDRs[0]
	for _, f := range h.site.hostFamilies {
		n.Status.Addresses = append(n.Status.Addresses, v1.NodeAddress{Type: v1.NodeInternalIP, Address: h.ip[f]})
	}
	return n
}

// assignPodCIDRs gives the Node a pod CIDR for each of the IP families.
func (h *host) assignPodCIDRs(blocks []family) {
	h.t.Helper()
	h.podCIDRFamilies = blocks
	if err := h.site.store.Update(h.node()); err != nil {
		h.t.Fatal(err)
	}
}

// restart simulates a restart of noded with the given cluster IP families, and syncs once.
func (h *host) restart(cluster []family) {
	h.t.Helper()
	n, err := New(Config{NodeName: h.name, NodeIPs: toNode(h.node()).ips, VXLAN: h.site.vxlan, CheckSources: h.checkSources, Encrypt: h.encrypt, TableOwner: h.tableOwner,
		GetNode:   func(context.Context) (*v1.Node, error) { return h.node(), nil },
		PatchNode: h.patchNode, EncryptionRequested: func(context.Context) bool { return h.site.encryptionRequested },
		ClusterCIDRs: prefixesForFamilies(cluster, podNet), ServiceCIDRs: prefixesForFamilies(cluster, serviceNet), DNS: netip.MustParseAddr(serviceIP(cluster[0], 10)),
		APIPort: 6443, resultsDir: h.cniResultsDir, ipamDir: h.ipLeaseDir, CNIConfDir: h.cniConfDir, CNIBinDirs: []string{h.cniBinDir}, Nodes: h.site.nodes, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		h.t.Fatal(err)
	}
	if err := n.Ready(); h.net != nil && err != nil {
		h.t.Errorf("after a restart: %v", err)
	}
	for _, f := range n.firewalls {
		h.t.Cleanup(f.close)
	}
	h.t.Cleanup(n.closeFilters)
	h.net = n
	h.sync()
}

// patchNode applies the annotations of a merge patch to the host's Node.
func (h *host) patchNode(_ context.Context, patch []byte) error {
	var changes v1.Node
	if err := errors.Join(h.patchErr, json.Unmarshal(patch, &changes)); err != nil {
		return err
	}
	n, err := h.site.nodes.Lister().Get(h.name)
	if err != nil {
		return err
	}
	n = n.DeepCopy()
	for key, value := range changes.Annotations {
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, key, value)
	}
	h.annotations = maps.Clone(n.Annotations)
	return h.site.store.Update(n)
}

func (h *host) sync() {
	h.t.Helper()
	h.mustRunInside(func() error { return h.net.Sync(context.Background()) })
}

// pod is a network namespace set up by the real CNI plugins.
type pod struct {
	*netNS
	ip           map[family]string
	portMappings []any
	cniResult    json.RawMessage
}

func (p *pod) id() string { return fmt.Sprintf("pod%06d", p.fd) }

// addPod creates a pod and maps the given host ports to its port 8080.
func (h *host) addPod(hostPorts ...int) *pod {
	h.t.Helper()
	p := &pod{netNS: newNetNS(h.t), ip: map[family]string{}}
	for _, port := range hostPorts {
		p.portMappings = append(p.portMappings, map[string]any{"hostPort": port, "containerPort": 8080, "protocol": "tcp"})
	}
	h.mustRunInside(func() error { return h.runCNIPlugins("ADD", p) })
	var result struct {
		IPs []struct{ Address netip.Prefix }
	}
	if err := json.Unmarshal(p.cniResult, &result); err != nil {
		h.t.Fatal(err)
	}
	for _, ip := range result.IPs {
		p.ip[familyOf(ip.Address.Addr())] = ip.Address.Addr().String()
	}
	return p
}

// runCNIPlugins calls the plugins of the host's configuration as a runtime does.
func (h *host) runCNIPlugins(command string, p *pod) error {
	b, err := os.ReadFile(filepath.Join(h.cniConfDir, cniFile))
	if err != nil {
		return err
	}
	var list struct {
		CNIVersion, Name string
		Plugins          []map[string]any
	}
	if err := json.Unmarshal(bytes.ReplaceAll(b, []byte(ipamDir), []byte(h.ipLeaseDir)), &list); err != nil {
		return err
	}
	if command == "DEL" {
		slices.Reverse(list.Plugins)
	}
	for _, conf := range list.Plugins {
		maps.Copy(conf, map[string]any{"cniVersion": list.CNIVersion, "name": list.Name, "prevResult": p.cniResult, "runtimeConfig": map[string]any{"portMappings": p.portMappings}})
		in, err := json.Marshal(conf)
		if err != nil {
			return err
		}
		cmd := exec.Command(filepath.Join(h.cniBinDir, conf["type"].(string)))
		cmd.Stdin = bytes.NewReader(in)
		cmd.Env = append(os.Environ(), "CNI_COMMAND="+command, "CNI_CONTAINERID="+p.id(), "CNI_NETNS="+p.path(), "CNI_IFNAME=eth0", "CNI_PATH="+h.cniBinDir)
		out, err := cmd.Output()
		if err != nil {
			return fmt.Errorf("%s of %s: %w: %s", command, conf["type"], err, out)
		}
		if command == "ADD" {
			p.cniResult = out
		}
	}
	file := filepath.Join(h.cniResultsDir, list.Name+"-"+p.id()+"-eth0")
	if command == "DEL" {
		return os.Remove(file)
	}
	b, err = json.Marshal(map[string]any{"kind": "cniCacheV1", "containerId": p.id(), "networkName": list.Name, "result": p.cniResult,
		"cniArgs": [][]string{{"K8S_POD_UID", p.id()}}, "capabilityArgs": map[string]any{"portMappings": p.portMappings}})
	return errors.Join(err, os.WriteFile(file, b, 0o600))
}

// openEchoConnection connects to an echo server in another namespace. Each call of the result sends full-size packets both ways.
func (s *netNS) openEchoConnection(to *netNS, ip string) func() {
	s.t.Helper()
	var l net.Listener
	var c net.Conn
	to.mustRunInside(func() (err error) { l, err = net.Listen("tcp", joinHostPort(ip, 0)); return err })
	s.t.Cleanup(func() { l.Close() })
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = io.Copy(c, c) // The client detects any failure.
			c.Close()
		}
	}()
	s.mustRunInside(func() (err error) { c, err = net.DialTimeout("tcp", l.Addr().String(), 30*time.Second); return err })
	s.t.Cleanup(func() { c.Close() })
	return func() {
		s.t.Helper()
		b := make([]byte, 20000)
		err := c.SetDeadline(time.Now().Add(30 * time.Second))
		_, wrote := c.Write(b)
		_, read := io.ReadFull(c, b)
		if err := errors.Join(err, wrote, read); err != nil {
			s.t.Errorf("connection to %s: %v", ip, err)
		}
	}
}
