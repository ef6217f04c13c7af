//go:build cluster

package node

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// kubeletInstallDir is the directory of the kubelet's program and configuration on its host.
const kubeletInstallDir = "/opt/bench"

// kubeletSetupScript writes the kubelet's configuration and fakes the sysctl values that it requires but must not set
// on a fleet host.
const kubeletSetupScript = `
mkdir -p DIR; cd DIR
cat >config.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: false}, x509: {clientCAFile: /var/lib/noded/ca.crt}}
tlsCertFile: /var/lib/noded/pki/serving.pem # the API server verifies it for logs and streams
tlsPrivateKeyFile: /var/lib/noded/pki/serving.pem
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: $(grep -q 'SystemdCgroup = true' /etc/containerd/config.toml && echo systemd || echo cgroupfs)
failCgroupV1: false
failSwapOn: false
makeIPTablesUtilChains: false
clusterDomain: cluster.local
clusterDNS: [10.96.0.10]
evictionHard: {nodefs.available: 1Gi, imagefs.available: 1Gi}
imageGCHighThresholdPercent: 100 # never: the hosts share a disk that others fill, and nothing brings the images back
END
cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://VIP:6443", certificate-authority: /var/lib/noded/ca.crt}}]
users: [{name: u, user: {client-certificate: /var/lib/noded/pki/client.pem, client-key: /var/lib/noded/pki/client.pem}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
END
for s in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
  f=DIR/$(basename ${s%=*}); echo ${s#*=} >$f
  mount --bind $f /proc/sys/${s%=*}
done
`

// kubeletTeardownScript returns the host to noded. From /var/lib/kubelet it removes the kubelet's own state.
const kubeletTeardownScript = `
systemctl stop bench-kubelet || :
for s in vm/overcommit_memory kernel/panic kernel/panic_on_oops; do umount /proc/sys/$s; done
rm -rf DIR
for f in pki checkpoints device-plugins pod-resources cpu_manager_state memory_manager_state dra_manager_state allocated_pods_state actuated_pods_state; do
  rm -rf /var/lib/kubelet/$f
done
systemctl start noded
`

// switchToKubelet replaces noded with the kubelet and kube-proxy on a drained node until the test ends.
func (r *benchFixture) switchToKubelet(t *testing.T, host int) node {
	t.Helper()
	n := node{host: host}
	fill := strings.NewReplacer("DIR", kubeletInstallDir, "VIP", bed.Fleet.VIP())
	bed.Host(n.host).Run(t, "systemctl stop noded noded-standby")
	t.Cleanup(func() {
		logJournalTail(t, n, "bench-kubelet")
		bed.Host(n.host).Run(t, fill.Replace(kubeletTeardownScript))
		eventually(t, "the cluster is healthy", bed.CheckHealthy)
	})
	bed.Host(n.host).Run(t, fill.Replace(kubeletSetupScript))
	copyBinaryToHost(t, n.host, "kubelet")
	bed.Host(n.host).Run(t, fill.Replace("systemd-run -q --unit bench-kubelet -p Delegate=yes -p LimitNOFILE=1048576 DIR/kubelet --config DIR/config.yaml --kubeconfig DIR/kubeconfig"))
	eventually(t, "the kubelet says that its node is ready", func() error {
		got, err := r.client.CoreV1().Nodes().Get(t.Context(), n.name(), metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, c := range got.Status.Conditions {
			if c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue && strings.HasPrefix(c.Message, "kubelet ") {
				return nil
			}
		}
		return fmt.Errorf("got the conditions %v", got.Status.Conditions)
	})
	proxy := r.startKubeProxy(t, n, fill)
	n = newNode(t, "kubelet", host, "bench-kubelet", "bench-kube-proxy")
	n.apiUsers = append(n.apiUsers, proxy)
	return n
}

// logJournalTail logs the end of a unit's journal if the test has failed.
func logJournalTail(t *testing.T, n node, unit string) {
	t.Helper()
	if t.Failed() {
		t.Logf("the journal of %s ends with:\n%s", unit, bed.Host(n.host).Run(t, "journalctl -q --no-pager -o cat -n 40 -u "+unit+" | cut -c1-400"))
	}
}

// copyBinaryToHost copies one of upstream's programs to a host.
func copyBinaryToHost(t *testing.T, host int, program string) {
	t.Helper()
	f, err := os.Open(filepath.Join(bed.State, "plane", program))
	if err != nil {
		t.Fatalf("%v: make bench NAME=node builds it", err)
	}
	defer f.Close()
	writeHostFile(t, host, kubeletInstallDir+"/"+program, "755", f)
}

// writeHostFile creates a file on a host.
func writeHostFile(t *testing.T, host int, path, mode string, content io.Reader) {
	t.Helper()
	_, err := bed.Host(host).Exec(t.Context(), content, fmt.Sprintf("umask 077; cat >%s; chmod %s %[1]s", testbed.Quote(path), mode))
	testbed.Must(t, err)
}
