package diagnosis

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/hostapi/hostapitest"
)

// fakeCluster answers for the nodes h0, h1 and so on. The first three are also peers. A node's endpoint has the node's
// address.
type fakeCluster struct {
	hosts hostclient.Hosts
	// intercept may change a healthy response, or fail the request.
	intercept func(host hostclient.Host, response any) error

	mu    sync.Mutex
	calls map[string][]string // the hosts that were called, by path
}

func hostAddress(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 1}) }

func newFakeCluster(nodes int) *fakeCluster {
	c := &fakeCluster{calls: map[string][]string{}, intercept: func(hostclient.Host, any) error { return nil }}
	for i := range nodes {
		host := hostclient.Host{Role: hostclient.RoleNode, Name: fmt.Sprint("h", i), Address: hostAddress(i).String(), Node: &corev1.Node{}}
		c.hosts.Nodes = append(c.hosts.Nodes, host)
		if host.Role = hostclient.RolePeer; i < 3 {
			c.hosts.Peers = append(c.hosts.Peers, host)
		}
	}
	return c
}

type fakeHost struct {
	cluster *fakeCluster
	host    hostclient.Host
}

func (c *fakeCluster) target(host hostclient.Host) hostapi.Target { return fakeHost{c, host} }

func (h fakeHost) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	switch route.Path {
	case doctor.StartRoute.Path:
		return serve(h, doctor.StartRoute, r)
	case doctor.ProbeRoute.Path:
		return serve(h, doctor.ProbeRoute, r)
	case doctor.FinishRoute.Path:
		return serve(h, doctor.FinishRoute, r)
	case doctor.InspectPeerRoute.Path:
		return serve(h, doctor.InspectPeerRoute, r)
	}
	return serve(h, doctor.InspectNodeRoute, r)
}

func serve[In, Out any](h fakeHost, route hostapi.Route[In, Out], r *http.Request) (*http.Response, error) {
	return hostapitest.Func[In, Out](func(ctx context.Context, path string, in In) (out Out, err error) {
		err = h.cluster.respond(ctx, h.host, path, in, &out)
		return out, err
	}).Send(route.Spec, r)
}

func (c *fakeCluster) respond(ctx context.Context, host hostclient.Host, path string, in, out any) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	c.mu.Lock()
	c.calls[path] = append(c.calls[path], host.Name)
	c.mu.Unlock()
	switch response := out.(type) {
	case *doctor.Inspection:
		response.Started, response.Finished = time.Now(), time.Now()
	case *doctor.Endpoint:
		response.Addresses, response.MTU = []netip.Addr{netip.MustParseAddr(host.Address)}, 1500
	case *doctor.ProbeResponse:
		response.LargestPacket = map[netip.Addr]int{}
		for _, address := range in.(doctor.ProbeRequest).Endpoints {
			response.LargestPacket[address] = 1500
		}
	case *doctor.FinishResponse:
		response.Rules = []doctor.FirewallRule{{Chain: "inet site forward", Handle: 2}}
	}
	return c.intercept(host, out)
}

func (c *fakeCluster) run(ctx context.Context, nodes ...string) (doctor.Report, error) {
	return Coordinator{
		Target: c.target, HasQuorum: func(context.Context) bool { return true },
		Hosts: func(context.Context) (hostclient.Hosts, error) { return c.hosts, nil },
	}.Run(ctx, doctor.Options{Nodes: nodes})
}

func failHost(name string, err error, roles ...hostclient.Role) func(hostclient.Host, any) error {
	return func(host hostclient.Host, _ any) error {
		if host.Name == name && slices.Contains(roles, host.Role) {
			return err
		}
		return nil
	}
}

func changeInspection(name string, change func(*doctor.Inspection)) func(hostclient.Host, any) error {
	return func(host hostclient.Host, response any) error {
		if i, ok := response.(*doctor.Inspection); ok && host.Name == name {
			change(i)
		}
		return nil
	}
}

func limitPacketsTo(node, size int) func(hostclient.Host, any) error {
	return func(_ hostclient.Host, response any) error {
		if r, ok := response.(*doctor.ProbeResponse); ok {
			r.LargestPacket[hostAddress(node)] = size
		}
		return nil
	}
}

func TestRun_BlamesOnlyTheFaultyHost(t *testing.T) {
	const peer, node = hostclient.RolePeer, hostclient.RoleNode
	for name, test := range map[string]struct {
		intercept func(hostclient.Host, any) error
		want      []string
	}{
		"silent host":    {failHost("h1", syscall.EHOSTUNREACH, peer, node), []string{"host-unreachable h1"}},
		"blocked port":   {failHost("h1", context.DeadlineExceeded, node), []string{"daemon-unreachable h1"}},
		"stopped daemon": {failHost("h4", syscall.ECONNREFUSED, node), []string{"daemon-unreachable h4"}},
		"small MTU":      {limitPacketsTo(3, 1400), []string{"mtu-mismatch h3"}},
		"firewall":       {limitPacketsTo(3, 0), []string{"pod-traffic-blocked h3", "firewall-rule-suspected h3"}},
		"slow response":  {changeInspection("h1", func(*doctor.Inspection) { time.Sleep(15 * time.Second) }), nil},
		"wrong clock": {changeInspection("h0", func(i *doctor.Inspection) {
			i.Started, i.Finished = i.Started.Add(3*time.Second), i.Finished.Add(3*time.Second)
		}), []string{"clock-offset h0"}},
		"isolated peer": {changeInspection("h2", func(i *doctor.Inspection) {
			i.Results = health.CheckStatus.FromWarnings([]health.Warning{health.New(health.QuorumLost, "", ""), health.New(health.PeerNotServing, "h2", "")})
		}), []string{"peer-not-serving h2"}},
		"report about another host": {changeInspection("h4", func(i *doctor.Inspection) {
			i.Results = []health.Result{health.CheckDiskSpace.Found(health.New(health.DiskFull, "h0", "full"))}
		}), []string{"disk-full h4"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(5)
			c.intercept = test.intercept
			report, err := c.run(t.Context())
			var got []string
			for _, w := range report.Findings {
				got = append(got, string(w.Code)+" "+w.Host)
			}
			if err != nil || !slices.Equal(got, test.want) {
				t.Errorf("%s: got %q and the error %v, want %q", name, got, err, test.want)
			}
		})
	}
}

func TestRun_Samples5000Nodes(t *testing.T) {
	c := newFakeCluster(5000)
	c.hosts.Nodes[9].Node.Spec.Taints = []corev1.Taint{{Key: machine.PoweredOffTaint}}
	report, err := c.run(t.Context(), "h4321")
	if err != nil || len(report.Findings) > 0 {
		t.Fatalf("got %+v and the error %v, want no findings", report.Findings, err)
	}
	if got := c.calls[doctor.InspectNodeRoute.Path]; len(got) != 4999 || slices.Contains(got, "h9") {
		t.Errorf("got %d inspected nodes, want all except the one that is switched off", len(got))
	}
	if got := c.calls[doctor.ProbeRoute.Path]; len(got) != doctor.MaxProbedNodes || !slices.Contains(got, "h4321") {
		t.Errorf("got probes on %q, want %d nodes with h4321", got, doctor.MaxProbedNodes)
	}
	if got := report.Checks[slices.Index(health.PhaseDoctor.Checks(), health.CheckPodNetwork)]; got.Passed != 450 || got.Skipped != 4949 {
		t.Errorf("got %+v, want 450 paths and 4949 skipped nodes", got)
	}
}

func TestRun_EndsWhen5000NodesHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, start := newFakeCluster(5000), time.Now()
		c.intercept = func(hostclient.Host, any) error {
			time.Sleep(hostTimeout)
			return context.DeadlineExceeded
		}
		report, err := c.run(t.Context())
		if took := time.Since(start); err != nil || took > inspectionTimeout+hostTimeout || report.Omitted[health.DoctorIncomplete] == 0 {
			t.Errorf("got %v and the error %v after %v, want a timely report that says that it is incomplete", report.Omitted, err, took)
		}
	})
}

func TestRun_EndsWhenThisPeerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(3)
		c.hosts.Peers[0].Self = true
		report, err := Coordinator{
			Target: c.target, HasQuorum: func(context.Context) bool { return true },
			Hosts: func(context.Context) (hostclient.Hosts, error) { return c.hosts, nil },
			InspectSelf: func(context.Context) doctor.Inspection {
				<-t.Context().Done()
				return doctor.Inspection{}
			},
		}.Run(t.Context(), doctor.Options{})
		if got := report.Findings; err != nil || len(got) != 1 || got[0].Code != health.DaemonUnreachable || got[0].Host != "h0" {
			t.Errorf("got %+v and the error %v, want one finding that controld on h0 does not respond", got, err)
		}
	})
}

func TestRun_FinishesSessionsWhenCancelled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := newFakeCluster(3)
	c.intercept = func(_ hostclient.Host, response any) error {
		if _, probing := response.(*doctor.ProbeResponse); probing {
			cancel()
		}
		return nil
	}
	if _, err := c.run(ctx); err == nil || len(c.calls[doctor.FinishRoute.Path]) != 3 {
		t.Errorf("got the error %v and the calls %v, want an error and three finished sessions", err, c.calls)
	}
}

func TestRun_RejectsAnUnknownNode(t *testing.T) {
	c := newFakeCluster(3)
	if _, err := c.run(t.Context(), "h7"); err == nil || len(c.calls) > 0 {
		t.Errorf("got the error %v and the calls %v, want an error before any call", err, c.calls)
	}
}

func TestAcceptResults_LimitsWhatANodeCanSay(t *testing.T) {
	var sent []health.Result
	for i := range 100 {
		sent = append(sent, health.CheckStatus.Found(health.Warning{Code: health.Code(fmt.Sprint(i)), Message: fmt.Sprint(i), Severity: health.SeverityCritical, NextStep: "own advice"}))
	}
	got := doctor.Summarize(acceptResults(hostclient.Host{Role: hostclient.RoleNode, Name: "h1"}, sent)).Findings
	if len(got) != maxNodeWarningsPerCode || got[0].NextStep == "own advice" || got[0].Code != health.UnknownNodeProblem {
		t.Errorf("got %+v, want %d findings with this peer's advice", got, maxNodeWarningsPerCode)
	}
}

func TestCheckResponses_BlamesNoHostAfterASiteMove(t *testing.T) {
	self := inspectedHost{Host: hostclient.Host{Name: "h0", Self: true}}
	self.Value.Results = []health.Result{health.CheckStatus.Found(health.New(health.PeerAddressMissing, "h0", ""))}
	other := inspectedHost{Host: hostclient.Host{Name: "h1", Role: hostclient.RoleNode}, Err: syscall.ENETUNREACH}
	if got := doctor.Summarize(checkResponses([]inspectedHost{self, other})); len(got.Findings) > 0 || got.Checks[0].Skipped != 1 {
		t.Errorf("got %+v, want a skipped host and no findings", got)
	}
}
