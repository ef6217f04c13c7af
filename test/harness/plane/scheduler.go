package plane

import (
	"context"
	"net"
	"testing"
)

const schedulerPort = "10259"

// OurScheduler runs controld's scheduler as a process of its own, for the pods whose schedulerName is name. One scheduler
// of its own, ours or upstream's, can run against a control plane at a time.
func (p *Plane) OurScheduler(t testing.TB, name string) *Process {
	t.Helper()
	return p.ourScheduler(t, controld, name)
}

// PeerScheduler runs what ours is measured beside, as OurScheduler runs ours: kube-scheduler, or the scheduler of the
// controld that TRIPOD_BENCH_PEER is the path of.
func (p *Plane) PeerScheduler(t testing.TB, name string) *Process {
	t.Helper()
	if other.file != "" {
		return p.ourScheduler(t, other, name)
	}
	return p.kubeScheduler(t, p.hosts[0], name, false)
}

func (p *Plane) ourScheduler(t testing.TB, daemon program, name string) *Process {
	t.Helper()
	h := p.hosts[0]
	addr := net.JoinHostPort(h.addr, schedulerPort)
	c := start(t, h, daemon, "scheduler", "--scheduler-config", h.schedulerConfig(t, name, false), "--metrics-address", addr)
	c.Name = "scheduler"
	return p.scheduler(t, c, "http://"+addr)
}

func (p *Plane) kubeScheduler(t testing.TB, h *host, name string, elected bool) *Process {
	t.Helper()
	c := start(t, h, scheduler, "--config="+h.schedulerConfig(t, name, elected), "--bind-address="+h.addr, "--secure-port="+schedulerPort,
		"--authentication-kubeconfig="+h.kubeconfig, "--authorization-kubeconfig="+h.kubeconfig,
		"--tls-cert-file="+h.pki.APIServer().Cert, "--tls-private-key-file="+h.pki.APIServer().Key)
	return p.scheduler(t, c, "https://"+net.JoinHostPort(h.addr, schedulerPort))
}

func (p *Plane) scheduler(t testing.TB, c *Process, debug string) *Process {
	t.Helper()
	c.client, c.debug = p.admin, debug
	c.await(t, "its metrics", func(ctx context.Context) error {
		_, err := c.Get(ctx, "/metrics")
		return err
	})
	return c
}

// schedulerConfig writes the KubeSchedulerConfiguration that both have: every default, but for the limits of the client,
// and that one which runs alone is not elected.
func (h *host) schedulerConfig(t testing.TB, name string, elected bool) string {
	t.Helper()
	return h.writeConfig(t, name+".scheduler.yaml", map[string]any{
		"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
		"clientConnection": map[string]any{"kubeconfig": h.kubeconfig, "qps": rate, "burst": rate, "contentType": "application/vnd.kubernetes.protobuf"},
		"leaderElection":   map[string]any{"leaderElect": elected},
		"profiles":         []any{map[string]any{"schedulerName": name}},
		"extenders":        h.extenders,
	})
}
