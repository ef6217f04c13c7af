package plane

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/pki"
)

const (
	// silence is how long a hollow node may say nothing: they report once.
	silence = time.Hour
	// rate is a number of requests a second that no client here comes near.
	rate = 100_000

	apiPort = "6443"
)

// cluster is what both sides are told of the cluster. The nodes' blocks are enough for 32768 of them.
var cluster = peer.Cluster{ServiceCIDR: "10.96.0.0/16", ClusterCIDR: "10.128.0.0/9", NodePortRange: "30000-32767"}

// Plane is a control plane that runs.
type Plane struct {
	Name  string
	Nodes int // hollow ones, see Grow

	dir, addr  string
	pki        pki.Dir
	kubeconfig string
	admin      *http.Client
	processes  []*Process
}

// Ours starts a controld, as the only peer of a new cluster, and returns when it serves and its controllers work.
func Ours(t testing.TB) *Plane {
	t.Helper()
	return single(t, controld, "ours", "192.0.2.1")
}

// Peer starts what ours is measured beside: upstream's control plane, or the controld that TRIPOD_BENCH_PEER is the path of.
func Peer(t testing.TB) *Plane {
	t.Helper()
	if other.file != "" {
		return single(t, other, "peer", "192.0.2.2")
	}
	return upstream(t)
}

// single starts the only peer of a new cluster.
func single(t testing.TB, daemon program, name, addr string) *Plane {
	t.Helper()
	state := t.TempDir()
	id := peer.Identity{Name: name, Address: addr, First: true, Phase: peer.PhaseInit, Cluster: cluster}
	var err error
	if id.ID, err = peer.NewID(); err != nil {
		t.Fatal(err)
	}
	p := prepare(t, state, id)
	if err := peer.WriteIdentity(state, id); err != nil {
		t.Fatal(err)
	}
	conf := p.write(t, "controld.yaml", map[string]any{
		"name": id.Name, "listenAddress": p.addr, "advertiseAddress": p.addr, "stateDir": state, "auditLog": "none",
		"snapshotDirectory": filepath.Join(state, "snapshots"), "nodeMonitorGracePeriod": silence.String(),
	})
	p.serve(t, start(t, p.dir, daemon, "--config", conf, "run"))
	p.working(t)
	return p
}

// upstream starts etcd, kube-apiserver, kube-controller-manager and kube-scheduler, and returns when they serve and the
// controllers work.
func upstream(t testing.TB) *Plane {
	t.Helper()
	p := prepare(t, t.TempDir(), peer.Identity{Name: "upstream", Address: "192.0.2.2", ID: "1", Cluster: cluster})
	etcdURL, peerURL := "https://"+p.addr+":2379", "https://"+p.addr+":2380"
	p.processes = append(p.processes, start(t, p.dir, etcd,
		"--name="+p.Name, "--data-dir="+filepath.Join(p.dir, "etcd"), "--log-level=warn",
		"--listen-client-urls="+etcdURL, "--advertise-client-urls="+etcdURL,
		"--listen-peer-urls="+peerURL, "--initial-advertise-peer-urls="+peerURL, "--initial-cluster="+p.Name+"="+peerURL, "--peer-auto-tls",
		"--client-cert-auth", "--trusted-ca-file="+p.pki.EtcdCACert(), "--cert-file="+p.pki.EtcdServer().Cert, "--key-file="+p.pki.EtcdServer().Key,
	))
	p.serve(t, start(t, p.dir, apiserver,
		"--advertise-address="+p.addr, "--bind-address="+p.addr, "--secure-port="+apiPort,
		"--tls-cert-file="+p.pki.APIServer().Cert, "--tls-private-key-file="+p.pki.APIServer().Key,
		"--client-ca-file="+p.pki.CACert(), "--authorization-mode=Node,RBAC", "--enable-bootstrap-token-auth", "--allow-privileged",
		"--enable-admission-plugins=NodeRestriction",
		"--etcd-servers="+etcdURL, "--etcd-cafile="+p.pki.EtcdCACert(), "--etcd-certfile="+p.pki.EtcdClient().Cert, "--etcd-keyfile="+p.pki.EtcdClient().Key,
		"--kubelet-client-certificate="+p.pki.KubeletClient().Cert, "--kubelet-client-key="+p.pki.KubeletClient().Key,
		"--proxy-client-cert-file="+p.pki.FrontProxyClient().Cert, "--proxy-client-key-file="+p.pki.FrontProxyClient().Key,
		"--requestheader-client-ca-file="+p.pki.FrontProxyCACert(), "--requestheader-allowed-names=front-proxy-client",
		"--requestheader-username-headers=X-Remote-User", "--requestheader-group-headers=X-Remote-Group", "--requestheader-extra-headers-prefix=X-Remote-Extra-",
		"--service-account-issuer=https://kubernetes.default.svc.cluster.local",
		"--service-account-key-file="+p.pki.SAPub(), "--service-account-signing-key-file="+p.pki.SAKey(),
		"--service-cluster-ip-range="+cluster.ServiceCIDR, "--service-node-port-range="+cluster.NodePortRange,
	))
	p.processes = append(p.processes, start(t, p.dir, manager,
		"--bind-address="+p.addr, "--leader-elect",
		"--kubeconfig="+p.kubeconfig, "--authentication-kubeconfig="+p.kubeconfig, "--authorization-kubeconfig="+p.kubeconfig,
		"--client-ca-file="+p.pki.CACert(), "--requestheader-client-ca-file="+p.pki.FrontProxyCACert(), "--root-ca-file="+p.pki.CACert(),
		"--cluster-signing-cert-file="+p.pki.CACert(), "--cluster-signing-key-file="+p.pki.CAKey(),
		"--service-account-private-key-file="+p.pki.SAKey(), "--use-service-account-credentials", "--controllers=*,bootstrapsigner,tokencleaner",
		"--allocate-node-cidrs", "--cluster-cidr="+cluster.ClusterCIDR, "--service-cluster-ip-range="+cluster.ServiceCIDR,
		"--node-monitor-grace-period="+silence.String(), fmt.Sprintf("--kube-api-qps=%d", rate), fmt.Sprintf("--kube-api-burst=%d", rate),
	))
	p.processes = append(p.processes, p.kubeScheduler(t, "default-scheduler"))
	p.working(t)
	return p
}

// prepare makes what both sides start from: an address, the certificates of a cluster, and the administrator's kubeconfig.
// State is the directory that the certificates are in, under pki, as controld has it.
func prepare(t testing.TB, state string, id peer.Identity) *Plane {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("prepare the control plane %s: %v", id.Name, err)
		}
	}
	p := &Plane{Name: id.Name, dir: t.TempDir(), addr: id.Address, pki: pki.Dir(filepath.Join(state, "pki"))}
	// A documentation address: the API refuses 127.0.0.0/8 as an endpoint.
	lo, err := netlink.LinkByName("lo")
	must(err)
	addr, err := netlink.ParseAddr(p.addr + "/32")
	must(err)
	must(netlink.AddrReplace(lo, addr))

	now := time.Now()
	authorities, err := pki.NewBundle(now)
	must(err)
	must(authorities.Write(p.pki))
	service, err := id.Cluster.FirstServiceIP()
	must(err)
	_, err = pki.EnsureHost(p.pki, pki.Host{Name: id.Name, ID: id.ID, ServiceIP: service, Addresses: []net.IP{net.ParseIP(p.addr)}}, now)
	must(err)
	ca, err := p.pki.Authority()
	must(err)
	k, err := pki.AdminKubeconfig(ca, "https://"+net.JoinHostPort(p.addr, apiPort), "admin", now)
	must(err)
	p.kubeconfig = filepath.Join(p.dir, "admin.kubeconfig")
	must(os.WriteFile(p.kubeconfig, k, 0o600))
	p.admin = p.HTTP(t)
	return p
}

// write puts a configuration into a file of the plane's and returns its path.
func (p *Plane) write(t testing.TB, name string, conf any) string {
	t.Helper()
	b, err := json.MarshalIndent(conf, "", "  ") // which is YAML
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(p.dir, name)
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// serve waits until the API that c serves is ready.
func (p *Plane) serve(t testing.TB, c *Process) {
	t.Helper()
	c.client, c.debug = p.admin, p.URL()
	p.processes = append(p.processes, c)
	c.await(t, "readyz", func(ctx context.Context) error {
		_, err := c.Get(ctx, "/readyz")
		return err
	})
}

// working waits until the controllers have done something.
func (p *Plane) working(t testing.TB) {
	t.Helper()
	c := p.Client(t)
	Await(t, "controllers of "+p.Name, func(ctx context.Context) error {
		_, err := c.CoreV1().ServiceAccounts("default").Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// URL is where the API is.
func (p *Plane) URL() string { return "https://" + net.JoinHostPort(p.addr, apiPort) }

// Kubeconfig is the file of an administrator's.
func (p *Plane) Kubeconfig() string { return p.kubeconfig }

// Config is an administrator's, for protobuf and without a limit to its rate.
func (p *Plane) Config(t testing.TB) *rest.Config {
	t.Helper()
	c, err := clientcmd.BuildConfigFromFlags("", p.kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	c.QPS, c.ContentType, c.AcceptContentTypes = -1, runtime.ContentTypeProtobuf, runtime.ContentTypeProtobuf+","+runtime.ContentTypeJSON
	return c
}

// Client is an administrator's.
func (p *Plane) Client(t testing.TB) *kubernetes.Clientset {
	t.Helper()
	c, err := kubernetes.NewForConfig(p.Config(t))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// HTTP is an administrator's, over a connection of its own, with which the harness takes little of the processors that it
// shares with what it measures: answers are neither decompressed nor decoded.
func (p *Plane) HTTP(t testing.TB) *http.Client {
	t.Helper()
	conf, err := rest.TLSConfigFor(p.Config(t))
	if err != nil {
		t.Fatal(err)
	}
	tr := &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: true, DisableCompression: true}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

// CPU is the processor time that the processes have taken, but for those whose names are left out.
func (p *Plane) CPU(t testing.TB, without ...string) (sum time.Duration) {
	t.Helper()
	for _, c := range p.but(without) {
		sum += c.CPU(t)
	}
	return sum
}

// Memory is the resident memory of the processes in MiB, but for those whose names are left out.
func (p *Plane) Memory(t testing.TB, without ...string) (sum float64) {
	t.Helper()
	for _, c := range p.but(without) {
		sum += c.Memory(t)
	}
	return sum
}

func (p *Plane) but(without []string) (some []*Process) {
	for _, c := range p.processes {
		if !slices.Contains(without, c.Name) {
			some = append(some, c)
		}
	}
	return some
}

// Settle waits, for a while, until the processes have become quiet: what they still do belongs to what was before.
func (p *Plane) Settle(t testing.TB) {
	t.Helper()
	const window = time.Second
	for range 30 {
		before := p.CPU(t)
		time.Sleep(window)
		if p.CPU(t)-before < window/5 {
			return
		}
	}
	t.Logf("%s did not become quiet", p.Name)
}

// profiles is where profiles go, one a process and kind; empty for none. What they cost is in the figures.
var profiles = os.Getenv("TRIPOD_BENCH_PROFILES")

// Profile takes processor profiles of the processes, and of others, while a part called name is measured, for so long, and
// then profiles of their memory; wait for them with the func it returns. It does nothing unless TRIPOD_BENCH_PROFILES names
// a directory for them.
func (p *Plane) Profile(t testing.TB, name string, d time.Duration, others ...*Process) (wait func()) {
	if profiles == "" {
		return func() {}
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait) // also where the test fails before it waits
	name = strings.NewReplacer(" ", "-", "/", "-", ",", "").Replace(name) + "-" + p.Name + "-"
	for _, c := range append(others, p.processes...) {
		if c.debug == "" {
			continue
		}
		wg.Go(func() {
			for _, kind := range []struct{ name, page string }{
				{"cpu", fmt.Sprintf("/debug/pprof/profile?seconds=%d", max(1, d/time.Second))},
				{"heap", "/debug/pprof/heap"},
			} {
				b, err := c.Get(context.Background(), kind.page)
				if err == nil {
					err = os.WriteFile(filepath.Join(profiles, name+c.Name+"."+kind.name), b, 0o644)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	return wg.Wait
}
