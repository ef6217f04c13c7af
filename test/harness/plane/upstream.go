package plane

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/api/security/auditpolicy"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// Peer starts the baseline for comparison with Ours: the upstream control plane, or the controld binary that
// TRIPOD_BENCH_PEER names.
func Peer(t testing.TB, peers int) *Plane {
	t.Helper()
	if other.file != "" {
		return startTripod(t, other, "peer", peers, defaultSecurityProfile(), nil)
	}
	return startUpstream(t, peers, "--node-monitor-grace-period="+silence.String())
}

func startUpstream(t testing.TB, peers int, managerFlags ...string) *Plane {
	t.Helper()
	p, _ := prepare(t, "upstream", peers)
	return p.runUpstream(t, managerFlags)
}

// BuildUpstream builds the programs for UpstreamOnSwitch, in a test that does not use Main.
func BuildUpstream() error {
	return errors.Join(etcd.build(), apiserver.build(), manager.build(), scheduler.build())
}

// UpstreamOnSwitch starts an upstream control plane at an address of a fleet's switch, where the hosts can reach it.
func UpstreamOnSwitch(t testing.TB, f fleet.Fleet, address string) *Plane {
	t.Helper()
	dir := t.TempDir()
	h := &host{name: "upstream-1", addr: address, netnsPath: "/run/netns/" + f.Switch(), dir: dir, pki: pki.Dir(filepath.Join(dir, "pki"))}
	p := &Plane{Name: "upstream", owner: t, hosts: []*host{h}, dial: f.Dial}
	p.issueCredentials(t)
	return p.runUpstream(t, nil)
}

func (p *Plane) runUpstream(t testing.TB, managerFlags []string, apiServerFlags ...string) *Plane {
	t.Helper()
	var members []string
	for _, h := range p.hosts {
		members = append(members, h.name+"=https://"+h.addr+":2380")
	}
	for _, h := range p.hosts {
		p.startEtcd(t, h, strings.Join(members, ","))
	}
	for _, h := range p.hosts {
		p.startAPIServer(t, h, apiServerFlags)
	}
	for _, h := range p.hosts {
		p.serves(t, h)
	}
	for _, h := range p.hosts {
		p.startControllerManager(t, h, managerFlags)
		p.processes = append(p.processes, p.kubeScheduler(t, h, "default-scheduler", p.Name != matchedUpstream))
	}
	p.works(t)
	return p
}

func (p *Plane) startEtcd(t testing.TB, h *host, members string) {
	t.Helper()
	clients, peers := "https://"+h.addr+":2379", "https://"+h.addr+":2380"
	p.run(t, h, etcd,
		"--name="+h.name, "--data-dir="+filepath.Join(h.dir, "etcd"), "--log-level=warn",
		"--listen-client-urls="+clients, "--advertise-client-urls="+clients,
		"--listen-peer-urls="+peers, "--initial-advertise-peer-urls="+peers, "--initial-cluster="+members, "--peer-auto-tls",
		"--client-cert-auth", "--trusted-ca-file="+h.pki.EtcdCACert(), "--cert-file="+h.pki.EtcdServer().Cert, "--key-file="+h.pki.EtcdServer().Key,
	)
}

// startAPIServer starts a kube-apiserver that uses its host's local etcd, as with kubeadm.
func (p *Plane) startAPIServer(t testing.TB, h *host, flags []string) {
	t.Helper()
	h.apiServerProcess = p.run(t, h, apiserver, append([]string{
		"--advertise-address=" + h.addr, "--bind-address=" + h.addr, "--secure-port=" + apiPort,
		"--tls-cert-file=" + h.pki.APIServer().Cert, "--tls-private-key-file=" + h.pki.APIServer().Key,
		"--client-ca-file=" + h.pki.CACert(), "--authorization-mode=Node,RBAC", "--enable-bootstrap-token-auth", "--allow-privileged",
		"--enable-admission-plugins=NodeRestriction",
		"--etcd-servers=https://" + h.addr + ":2379", "--etcd-cafile=" + h.pki.EtcdCACert(), "--etcd-certfile=" + h.pki.EtcdClient().Cert, "--etcd-keyfile=" + h.pki.EtcdClient().Key,
		"--kubelet-client-certificate=" + h.pki.KubeletClient().Cert, "--kubelet-client-key=" + h.pki.KubeletClient().Key,
		"--proxy-client-cert-file=" + h.pki.FrontProxyClient().Cert, "--proxy-client-key-file=" + h.pki.FrontProxyClient().Key,
		"--requestheader-client-ca-file=" + h.pki.FrontProxyCACert(), "--requestheader-allowed-names=front-proxy-client",
		"--requestheader-username-headers=X-Remote-User", "--requestheader-group-headers=X-Remote-Group", "--requestheader-extra-headers-prefix=X-Remote-Extra-",
		"--service-account-issuer=https://kubernetes.default.svc.cluster.local",
		"--service-account-key-file=" + h.pki.SAPub(), "--service-account-signing-key-file=" + h.pki.SAKey(),
		"--service-cluster-ip-range=" + cluster.ServiceCIDR, "--service-node-port-range=" + cluster.NodePortRange,
		"--audit-policy-file=" + h.writeAuditPolicy(t), "--audit-log-path=" + h.auditLog(), "--audit-log-mode=batch",
		"--audit-log-maxsize=100", "--audit-log-maxbackup=10",
	}, flags...)...)
}

// writeAuditPolicy writes Tripod's default policy, adapted so that it omits the same routine requests of upstream's
// components. The controllers use ServiceAccounts, and the scheduler uses the administrator's certificate.
func (h *host) writeAuditPolicy(t testing.TB) string {
	t.Helper()
	policy := strings.NewReplacer(
		controllerauth.Group, "system:serviceaccounts:kube-system",
		"\nrules:\n", "\nrules:\n- {level: None, resources: [{resources: [pods/binding]}]}\n",
	).Replace(auditpolicy.Default)
	path := filepath.Join(h.dir, "audit-policy.yaml")
	must(t, errors.Join(os.WriteFile(path, []byte(policy), 0o600), os.MkdirAll(filepath.Dir(h.auditLog()), 0o700)))
	return path
}

func (p *Plane) startControllerManager(t testing.TB, h *host, flags []string) {
	t.Helper()
	p.run(t, h, manager, append([]string{
		"--bind-address=" + h.addr, "--leader-elect",
		"--kubeconfig=" + h.kubeconfig, "--authentication-kubeconfig=" + h.kubeconfig, "--authorization-kubeconfig=" + h.kubeconfig,
		"--client-ca-file=" + h.pki.CACert(), "--requestheader-client-ca-file=" + h.pki.FrontProxyCACert(), "--root-ca-file=" + h.pki.CACert(),
		"--cluster-signing-cert-file=" + h.pki.CACert(), "--cluster-signing-key-file=" + h.pki.CAKey(),
		"--service-account-private-key-file=" + h.pki.SAKey(), "--use-service-account-credentials", "--controllers=*,bootstrapsigner,tokencleaner",
		"--allocate-node-cidrs", "--cluster-cidr=" + cluster.ClusterCIDR, "--service-cluster-ip-range=" + cluster.ServiceCIDR,
		fmt.Sprintf("--kube-api-qps=%d", rate), fmt.Sprintf("--kube-api-burst=%d", rate),
	}, flags...)...)
}
