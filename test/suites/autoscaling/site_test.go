//go:build cluster

package autoscaling

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// site is a cluster on the fleet. Hosts are identified by their numbers, and all of them are nodes.
type site struct {
	*testbed.Testbed
	peers, workers []int
	kube           kubernetes.Interface
	bmcs           map[int]*bmc
}

func newSite(t *testing.T, peers, workers []int) *site {
	bed := testbed.New(t, testbed.Spec{Name: "autoscaling", WaitLimit: 3 * time.Minute, Peers: len(peers), Workers: len(workers), Images: []string{"web"}})
	s := &site{Testbed: bed, peers: peers, workers: workers, kube: bed.Host(1).Client(t), bmcs: map[int]*bmc{}}
	t.Cleanup(func() {
		if t.Failed() {
			out, err := s.TryKubectl("--server", "https://"+s.Host(1).Addr()+":6443", "get", "nodes,machines,pods,events", "-o", "wide")
			t.Logf("the state of the cluster (%v):\n%s", err, out)
		}
	})
	return s
}

// controldSays returns an error unless a command has the wanted outcome and prints a text.
func (s *site) controldSays(arguments string, wantSuccess bool, text string) error {
	out, err := s.Host(1).Try("controld " + arguments + " 2>&1")
	if (err == nil) != wantSuccess || !strings.Contains(out, text) {
		return fmt.Errorf("controld %s: got success=%v and\n%s\nwant success=%v and %q", arguments, err == nil, out, wantSuccess, text)
	}
	return nil
}

func (s *site) configure(t *testing.T, key, value string) {
	t.Helper()
	s.Host(1).Kubectl(t, "-n", "kube-system", "patch", "configmap", "cluster-autoscaler-settings", "-p", fmt.Sprintf(`{"data":{%q:%q}}`, key, value))
}

func (s *site) node(ctx context.Context, host int) (*corev1.Node, error) {
	return s.kube.CoreV1().Nodes().Get(ctx, s.Host(host).Name(), metav1.GetOptions{})
}

func (s *site) events(t *testing.T, selector string) []corev1.Event {
	t.Helper()
	list, err := s.kube.CoreV1().Events("").List(t.Context(), metav1.ListOptions{FieldSelector: selector})
	testbed.Must(t, err)
	return list.Items
}

func (s *site) awaitEvent(t *testing.T, reason, text string) {
	t.Helper()
	testbed.Await(t, "an event "+reason, func() error {
		for _, event := range s.events(t, "reason="+reason) {
			if strings.Contains(event.Message, text) {
				return nil
			}
		}
		return fmt.Errorf("none contains %q", text)
	})
}
