package plane

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/test/bench/load"
)

// HostName returns the name of host i.
func (p *Plane) HostName(i int) string { return p.hosts[i].name }

// AuditLog returns the path of the audit log of host i.
func (p *Plane) AuditLog(i int) string { return p.hosts[i].auditLog() }

// Etcd returns a client of the etcd API of host i.
func (p *Plane) Etcd(t testing.TB, i int) *clientv3.Client {
	t.Helper()
	h := p.hosts[i]
	conf, err := transport.TLSInfo{CertFile: h.pki.EtcdClient().Cert, KeyFile: h.pki.EtcdClient().Key, TrustedCAFile: h.pki.EtcdCACert()}.ClientConfig()
	must(t, err)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{net.JoinHostPort(h.addr, "2379")}, TLS: conf, Logger: zap.NewNop()})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

// NodeCertificates returns a function that issues the client certificate of a node.
func (p *Plane) NodeCertificates(t testing.TB) func(node string) (tls.Certificate, error) {
	t.Helper()
	ca, err := p.hosts[0].pki.Authority()
	must(t, err)
	return func(node string) (tls.Certificate, error) {
		cert, key, err := ca.Issue(pki.Leaf{CommonName: "system:node:" + node, Organizations: []string{"system:nodes"}, Client: true}, time.Now())
		if err != nil {
			return tls.Certificate{}, err
		}
		return tls.X509KeyPair(cert, key)
	}
}

func (p *Plane) processesOn(i int) []*Process {
	return slices.DeleteFunc(slices.Clone(p.processes), func(c *Process) bool { return c.host != p.hosts[i].name })
}

// KillHost sends SIGKILL to every process of host i, and waits until they have exited.
func (p *Plane) KillHost(i int) {
	p.hostControl.Lock()
	defer p.hostControl.Unlock()
	for _, c := range p.processesOn(i) {
		c.Stop()
	}
}

// StartHost starts the processes of a killed host again. It does not wait until they are ready.
func (p *Plane) StartHost(i int) {
	p.hostControl.Lock()
	defer p.hostControl.Unlock()
	for _, old := range p.processesOn(i) {
		p.replace(p.hosts[i], old)
	}
}

func (p *Plane) replace(h *host, old *Process) {
	c := start(p.owner, h, old.program, old.args...)
	c.client, c.debug = old.client, old.debug
	c.earlierCPU = old.earlierCPU + old.cmd.ProcessState.UserTime() + old.cmd.ProcessState.SystemTime()
	p.processes[slices.Index(p.processes, old)] = c
	if old == h.apiServerProcess {
		h.apiServerProcess = c
	}
}

func (c *Process) hasExited() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

// restartControllers restarts upstream's scheduler and controller manager on the running hosts, as kubelet would. They
// exit when they lose their Lease.
func (p *Plane) restartControllers() {
	p.hostControl.Lock()
	defer p.hostControl.Unlock()
	for i, h := range p.hosts {
		for _, c := range p.processesOn(i) {
			if (c.program == manager || c.program == scheduler) && c.hasExited() && !h.apiServerProcess.hasExited() {
				p.owner.Logf("restarting %s on %s, which has exited", c.Name, c.host)
				p.replace(h, c)
			}
		}
	}
}

// Usage is the resource use of the processes of one host, since they started.
type Usage struct {
	CPU                  time.Duration
	ResidentMiB, PeakMiB float64
}

// Usage returns an error if a process of host i has exited.
func (p *Plane) Usage(i int) (sum Usage, err error) {
	p.restartControllers()
	p.hostControl.Lock()
	defer p.hostControl.Unlock()
	for _, c := range p.processesOn(i) {
		cpu, cpuErr := load.CPU(c.cmd.Process.Pid)
		resident, residentErr := load.Memory(c.cmd.Process.Pid, "VmRSS")
		peak, peakErr := load.Memory(c.cmd.Process.Pid, "VmHWM")
		if err := errors.Join(cpuErr, residentErr, peakErr); err != nil {
			if c.hasExited() {
				err = errors.New(c.cmd.ProcessState.String())
			}
			return sum, fmt.Errorf("%s on %s has exited: %w", c.Name, c.host, err)
		}
		sum = Usage{sum.CPU + c.earlierCPU + cpu, sum.ResidentMiB + resident, sum.PeakMiB + peak}
	}
	return sum, nil
}

// AnonymousMiB returns the resident memory of host i that is not backed by files, so that the kernel cannot drop it.
func (p *Plane) AnonymousMiB(i int) (sum float64, err error) {
	p.hostControl.Lock()
	defer p.hostControl.Unlock()
	for _, c := range p.processesOn(i) {
		mib, err := load.Memory(c.cmd.Process.Pid, "RssAnon")
		if err != nil {
			return 0, err
		}
		sum += mib
	}
	return sum, nil
}

// StoreDiskMiB returns the disk space that the store of host i occupies.
func (p *Plane) StoreDiskMiB(i int) (sum float64) {
	for _, dir := range []string{"raft", "etcd"} {
		// Only one of the directories exists, and files may disappear during the walk.
		_ = filepath.Walk(filepath.Join(p.hosts[i].dir, dir), func(_ string, info fs.FileInfo, err error) error {
			if err == nil {
				sum += float64(info.Sys().(*syscall.Stat_t).Blocks) * 512 / (1 << 20)
			}
			return nil
		})
	}
	return sum
}

// SaveLogs replaces dir with copies of the logs of all processes, including killed ones.
func (p *Plane) SaveLogs(t testing.TB, dir string) {
	t.Helper()
	must(t, errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)))
	for _, h := range p.hosts {
		logs, err := filepath.Glob(filepath.Join(h.dir, "*.log"))
		must(t, err)
		for _, log := range logs {
			content, err := os.ReadFile(log)
			must(t, err)
			must(t, os.WriteFile(filepath.Join(dir, h.name+"-"+filepath.Base(log)), content, 0o644))
		}
	}
}
