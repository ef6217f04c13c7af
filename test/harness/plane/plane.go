package plane

import (
	"context"
	"errors"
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

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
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

	owner     testing.TB // with whose end the processes end
	hosts     []*host
	admin     *http.Client
	processes []*Process
	// dial is nil if the hosts are reachable from the test's network namespace.
	dial func(ctx context.Context, network, address string) (net.Conn, error)

	hostControl sync.Mutex // serializes the methods in host_control.go
}

// prepare makes what both sides start from: hosts, with the certificates of one cluster.
func prepare(t testing.TB, name string, peers int) (*Plane, []peer.Identity) {
	t.Helper()
	p := &Plane{Name: name, owner: t, hosts: createHosts(t, name, peers)}
	return p, p.issueCredentials(t)
}

func (p *Plane) issueCredentials(t testing.TB) []peer.Identity {
	t.Helper()
	authorities, err := pki.NewBundle(time.Now())
	must(t, err)
	if p.Name == "upstream" || p.Name == "release" { // RSA is the default of kubeadm and of those releases.
		must(t, authorities.GenerateTokenKey("RS256"))
	}
	var ids []peer.Identity
	for _, h := range p.hosts {
		ids = append(ids, h.writeCredentials(t, authorities))
	}
	p.admin = p.HTTP(t)
	return ids
}

// run starts a process that is part of the control plane.
func (p *Plane) run(t testing.TB, h *host, what program, args ...string) *Process {
	t.Helper()
	c := start(t, h, what, args...)
	p.processes = append(p.processes, c)
	return c
}

// serves waits until the API of a host is ready.
func (p *Plane) serves(t testing.TB, h *host) {
	t.Helper()
	h.apiServerProcess.client, h.apiServerProcess.debug = p.admin, h.url()
	h.apiServerProcess.await(t, "readyz", func(ctx context.Context) error {
		_, err := h.apiServerProcess.Get(ctx, "/readyz")
		return err
	})
}

// works waits until every host serves, and the controllers have done something.
func (p *Plane) works(t testing.TB) {
	t.Helper()
	for _, h := range p.hosts {
		p.serves(t, h)
	}
	c := p.Client(t)
	Await(t, "controllers of "+p.Name, func(ctx context.Context) error {
		_, err := c.CoreV1().ServiceAccounts("default").Get(ctx, "default", metav1.GetOptions{})
		return err
	})
}

// Peers is the number of hosts.
func (p *Plane) Peers() int { return len(p.hosts) }

// API is the process that serves the API on host i, counted from 0.
func (p *Plane) API(i int) *Process { return p.hosts[i].apiServerProcess }

// Restart kills that process, calls away, and returns when a new one serves.
func (p *Plane) Restart(t testing.TB, i int, away func()) {
	t.Helper()
	h := p.hosts[i]
	h.apiServerProcess.Stop()
	p.processes = slices.DeleteFunc(p.processes, func(c *Process) bool { return c == h.apiServerProcess })
	away()
	h.apiServerProcess = p.run(p.owner, h, h.apiServerProcess.program, h.apiServerProcess.args...)
	p.serves(t, h)
}

// URL is where the API of the first host is.
func (p *Plane) URL() string { return p.hosts[0].url() }

// Spread is where the API is for the n-th of many, who are spread over the hosts as by a load balancer.
func (p *Plane) Spread(n int) string { return p.hosts[n%len(p.hosts)].url() }

// Kubeconfig is the file of an administrator's.
func (p *Plane) Kubeconfig() string { return p.hosts[0].kubeconfig }

// Config is an administrator's, for protobuf and without a limit to its rate.
func (p *Plane) Config(t testing.TB) *rest.Config {
	t.Helper()
	c, err := clientcmd.BuildConfigFromFlags("", p.Kubeconfig())
	if err != nil {
		t.Fatal(err)
	}
	c.Dial = p.dial
	c.QPS, c.ContentType, c.AcceptContentTypes = -1, runtime.ContentTypeProtobuf, runtime.ContentTypeProtobuf+","+runtime.ContentTypeJSON
	return c
}

// Client is an administrator's.
func (p *Plane) Client(t testing.TB) *kubernetes.Clientset {
	t.Helper()
	return p.ClientOf(t, 0)
}

// ClientOf is an administrator's, who asks the API of host i.
func (p *Plane) ClientOf(t testing.TB, i int) *kubernetes.Clientset {
	t.Helper()
	conf := p.Config(t)
	conf.Host = p.Spread(i)
	c, err := kubernetes.NewForConfig(conf)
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
	tr := &http.Transport{DialContext: p.dial, TLSClientConfig: conf, ForceAttemptHTTP2: true, DisableCompression: true}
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
	p.settle(t, time.Second)
}

// Drain is Settle for short measurements: it takes a pause of 20 ms as the end of the processes' work.
func (p *Plane) Drain(t testing.TB) {
	t.Helper()
	p.settle(t, 20*time.Millisecond)
}

func (p *Plane) settle(t testing.TB, window time.Duration) {
	t.Helper()
	for range 30 * time.Second / window {
		before := p.CPU(t)
		time.Sleep(window)
		if p.CPU(t)-before < window/10*time.Duration(1+len(p.hosts)) {
			return
		}
	}
	t.Logf("%s did not become quiet", p.Name)
}

// profiles is where profiles go, one a process and kind; empty for none. What they cost is in the figures.
var profiles = os.Getenv("TRIPOD_BENCH_PROFILES")

// Profiling reports whether Plane.Profile takes profiles.
func Profiling() bool { return profiles != "" }

// Profile takes processor profiles of the processes, and of others, while a part called name is measured, for so long, and
// then profiles of their memory; wait for them with the func it returns. It does nothing unless TRIPOD_BENCH_PROFILES names
// a directory for them.
func (p *Plane) Profile(t testing.TB, name string, d time.Duration, others ...*Process) (wait func()) {
	if profiles == "" {
		return func() {}
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait) // also where the test fails before it waits
	name = strings.NewReplacer(" ", "-", "/", "-", ",", "").Replace(name) + "-"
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
				if err = errors.Join(err, os.MkdirAll(profiles, 0o755)); err == nil {
					err = os.WriteFile(filepath.Join(profiles, name+c.host+"-"+c.Name+"."+kind.name), b, 0o644)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	return wg.Wait
}
