package testbed

import (
	"context"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/api/peer"
)

const adminKubeconfig = peer.AdminKubeconfig

// Cluster returns the testbed as a Cluster, which has Gateway, Listen, and clients that need no test.
// Its methods Leader and Whole assume three hosts.
func (b *Testbed) Cluster() Cluster { return Cluster{Fleet: b.Fleet, State: b.State} }

// Kubeconfig returns the path of the administrator's kubeconfig on this machine. Its server is the virtual IP.
func (b *Testbed) Kubeconfig() string { return b.Cluster().Kubeconfig() }

func apiURL(address string) string { return "https://" + net.JoinHostPort(address, "6443") }

// TryKubectl runs this tree's kubectl on the switch, and returns its trimmed standard output.
func (b *Testbed) TryKubectl(args ...string) (string, error) {
	out, err := b.Cluster().Kubectl(args...)
	return strings.TrimSpace(out), err
}

// Kubectl is like TryKubectl, but fails the test on an error.
func (b *Testbed) Kubectl(t testing.TB, args ...string) string {
	t.Helper()
	out, err := b.TryKubectl(args...)
	Must(t, err)
	return out
}

// Kubectl is like Testbed.Kubectl, but uses only this host's API server.
func (h Host) Kubectl(t testing.TB, args ...string) string {
	t.Helper()
	return h.bed.Kubectl(t, append([]string{"--server", apiURL(h.Addr())}, args...)...)
}

// Apply applies a manifest. With an empty namespace, each object may name its own.
func (b *Testbed) Apply(t testing.TB, namespace, manifest string) string {
	t.Helper()
	out, err := b.Cluster().Apply(namespace, manifest)
	if err != nil {
		t.Fatalf("kubectl apply: %v\n%s", err, manifest)
	}
	return out
}

// Client returns a new client that uses Kubeconfig.
func (b *Testbed) Client(t testing.TB) *kubernetes.Clientset {
	t.Helper()
	client, err := b.Cluster().Client("")
	Must(t, err)
	return client
}

// RESTConfig returns the configuration for this host's API server, with the host's current admin kubeconfig.
func (h Host) RESTConfig(t testing.TB) *rest.Config {
	t.Helper()
	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(h.Run(t, "cat "+adminKubeconfig)))
	Must(t, err)
	config.Host, config.Dial, config.QPS = apiURL(h.Addr()), h.bed.Fleet.Dial, -1
	return config
}

// Client returns a new client that uses RESTConfig.
func (h Host) Client(t testing.TB) *kubernetes.Clientset {
	t.Helper()
	client, err := kubernetes.NewForConfig(h.RESTConfig(t))
	Must(t, err)
	return client
}

// Etcdctl runs etcdctl on the switch against this host, and returns its standard output.
func (h Host) Etcdctl(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	dir := filepath.Join(h.bed.State, "etcd")
	return h.bed.Fleet.Run(ctx, append([]string{"etcdctl", "--endpoints", "https://" + net.JoinHostPort(h.Addr(), "2379"),
		"--cacert", dir + "/ca.crt", "--cert", dir + "/client.crt", "--key", dir + "/client.key"}, args...)...)
}

// HTTPClient returns a client on the switch that opens a connection for each request.
func (b *Testbed) HTTPClient(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: b.Fleet.Dial, DisableKeepAlives: true}}
}
