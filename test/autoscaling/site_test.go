//go:build cluster

package autoscaling

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/cluster"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// site is a cluster on the fleet. Hosts are identified by their numbers, and all of them are nodes.
type site struct {
	cluster.Cluster
	peers, workers []int
	kube           kubernetes.Interface
	bmcs           map[int]*bmc
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, check func() error) {
	t.Helper()
	poll.UntilNoError(t, 3*time.Minute, what, check, poll.Every(time.Second))
}

func inParallel(t *testing.T, hosts []int, action func(host int) error) {
	t.Helper()
	errs := make([]error, len(hosts))
	var group sync.WaitGroup
	for i, host := range hosts {
		group.Go(func() { errs[i] = action(host) })
	}
	group.Wait()
	must(t, errors.Join(errs...))
}

func (s *site) hosts() []int { return append(append([]int{}, s.peers...), s.workers...) }

// install boots the hosts and creates the cluster from the packages.
func install(t *testing.T, peers, workers []int) *site {
	s := &site{peers: peers, workers: workers, bmcs: map[int]*bmc{}, Cluster: cluster.Cluster{
		Fleet: fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}, State: t.TempDir(),
	}}
	nodeConfig, err := os.ReadFile("../fleet/noded.yaml")
	must(t, err)
	must(t, s.Up(t.Context(), len(s.hosts())))
	inParallel(t, s.hosts(), func(host int) error {
		packages := "noded"
		if host <= len(peers) {
			packages += " controld"
		}
		_, err := s.In(t.Context(), host, "sh", "-euc", `/srv/repo/setup
			DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-unsafe-io $1
			cp /srv/images/web.tar /var/lib/noded/images/
			echo "$2" >/etc/noded/noded.yaml
			[ ! -d /etc/controld ] || echo "loadBalancerAddresses: [$3.200-$3.219]" >>/etc/controld/controld.yaml`,
			"install", packages, string(nodeConfig), s.Net)
		return err
	})
	s.controld(t, "init --vip "+s.VIP())
	for _, host := range peers[1:] {
		_, err := s.Script(host, "controld join "+s.controld(t, "token --role peer -o token"))
		must(t, err)
	}
	token := s.controld(t, "token --role node -o token")
	inParallel(t, s.hosts(), func(host int) error {
		_, err := s.Script(host, "noded join "+token)
		return err
	})
	kubeconfig, err := s.Script(1, "cat /etc/controld/admin.kubeconfig")
	must(t, err)
	must(t, os.WriteFile(s.Kubeconfig(), []byte(kubeconfig), 0o600))
	s.kube, err = s.Client(s.Addr(1))
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			out, err := s.Kubectl("--server", "https://"+s.Addr(1)+":6443", "get", "nodes,machines,pods,events", "-o", "wide")
			t.Logf("the state of the cluster (%v):\n%s", err, out)
		}
	})
	return s
}

// controld runs a command on the first peer.
func (s *site) controld(t *testing.T, arguments string) string {
	t.Helper()
	out, err := s.Script(1, "controld "+arguments)
	must(t, err)
	return strings.TrimSpace(out)
}

// controldSays returns an error unless a command has the wanted outcome and prints a text.
func (s *site) controldSays(arguments string, wantSuccess bool, text string) error {
	out, err := s.Script(1, "controld "+arguments+" 2>&1")
	if (err == nil) != wantSuccess || !strings.Contains(out, text) {
		return fmt.Errorf("controld %s: got success=%v and\n%s\nwant success=%v and %q", arguments, err == nil, out, wantSuccess, text)
	}
	return nil
}

func (s *site) kubectl(t *testing.T, arguments ...string) string {
	t.Helper()
	out, err := s.Kubectl(append([]string{"--server", "https://" + s.Addr(1) + ":6443"}, arguments...)...)
	must(t, err)
	return out
}

func (s *site) apply(t *testing.T, object any) {
	t.Helper()
	manifest, err := json.Marshal(object)
	must(t, err)
	file := t.TempDir() + "/object.json"
	must(t, os.WriteFile(file, manifest, 0o600))
	s.kubectl(t, "apply", "-f", file)
}

func (s *site) configure(t *testing.T, key, value string) {
	t.Helper()
	s.kubectl(t, "-n", "kube-system", "patch", "configmap", "cluster-autoscaler-settings", "-p", fmt.Sprintf(`{"data":{%q:%q}}`, key, value))
}

func (s *site) node(ctx context.Context, host int) (*corev1.Node, error) {
	return s.kube.CoreV1().Nodes().Get(ctx, s.Host(host), metav1.GetOptions{})
}

func (s *site) events(t *testing.T, selector string) []corev1.Event {
	t.Helper()
	list, err := s.kube.CoreV1().Events("").List(t.Context(), metav1.ListOptions{FieldSelector: selector})
	must(t, err)
	return list.Items
}

func (s *site) awaitEvent(t *testing.T, reason, text string) {
	t.Helper()
	await(t, "an event "+reason, func() error {
		for _, event := range s.events(t, "reason="+reason) {
			if strings.Contains(event.Message, text) {
				return nil
			}
		}
		return fmt.Errorf("none contains %q", text)
	})
}
