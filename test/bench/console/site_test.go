//go:build system

package console

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	"github.com/tripod-cluster/tripod/test/harness/hollow"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	// podsPerNode is also the size of a Deployment, so there are as many Deployments as nodes.
	podsPerNode             = 30
	deploymentsPerNamespace = 20
	// maxPendingPods keeps the scheduler and the nodes from starving the peers of CPU time while the site grows.
	maxPendingPods = 300
)

type site struct {
	*plane.Plane
	nodes       *hollow.Cluster
	deployments int
}

func newSite(t *testing.T) *site {
	p := plane.OursWithDefaults(t, 3, nil)
	p.AnswerNodeProbes(t, testpods.NodeNetwork)
	trust, err := rest.TLSConfigFor(p.Config(t))
	must(t, err)
	config := hollow.Config{Behavior: hollow.Noded, Roots: trust.RootCAs, Certificate: p.NodeCertificates(t), OnPod: func(string, bool) {}}
	for i := range p.Peers() {
		config.Servers = append(config.Servers, strings.TrimPrefix(p.Spread(i), "https://"))
	}
	return &site{Plane: p, nodes: hollow.New(t.Context(), config)}
}

func (s *site) grow(t *testing.T, nodes int) {
	must(t, s.nodes.Register(t.Context(), nodes))
	must(t, s.nodes.Start(t.Context(), 0))
	client := s.Client(t)
	for ; s.deployments < nodes; s.deployments++ {
		s.awaitReadyPods(t, s.deployments*podsPerNode-maxPendingPods)
		namespace, name := fmt.Sprint("team-", s.deployments/deploymentsPerNamespace), fmt.Sprint("web-", s.deployments)
		if s.deployments%deploymentsPerNamespace == 0 {
			_, err := client.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}, metav1.CreateOptions{})
			must(t, err)
			plane.Await(t, "the namespace has its ServiceAccount", func(ctx context.Context) error {
				_, err := client.CoreV1().ServiceAccounts(namespace).Get(ctx, "default", metav1.GetOptions{})
				return err
			})
		}
		labels := map[string]string{"app": name}
		_, err := client.AppsV1().Deployments(namespace).Create(t.Context(), &appsv1.Deployment{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: appsv1.DeploymentSpec{
				Replicas: new(int32(podsPerNode)), Selector: &metav1.LabelSelector{MatchLabels: labels},
				Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: plane.PodSpec()},
			},
		}, metav1.CreateOptions{})
		must(t, err)
	}
	s.awaitReadyPods(t, nodes*podsPerNode)
	s.Settle(t)
}

// keepChanging replaces one pod each second, so that the pages cannot reuse what they have computed.
func (s *site) keepChanging(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	client, next := s.Client(t), 0
	pods, err := client.CoreV1().Pods("").List(ctx, metav1.ListOptions{Limit: 1000})
	must(t, err)
	var running sync.WaitGroup
	running.Go(func() {
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			pod := pods.Items[next%len(pods.Items)]
			next += podsPerNode + 1 // This reaches another Deployment each time.
			api := client.CoreV1().Pods(pod.Namespace)
			replicas, err := api.List(ctx, metav1.ListOptions{LabelSelector: "app=" + pod.Labels["app"], ResourceVersion: "0"})
			if err == nil && len(replicas.Items) > 0 {
				err = api.Delete(ctx, replicas.Items[0].Name, metav1.DeleteOptions{})
			}
			if err != nil && !apierrors.IsNotFound(err) && ctx.Err() == nil {
				t.Error(err)
			}
		}, time.Second)
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func (s *site) awaitReadyPods(t *testing.T, want int) {
	t.Helper()
	must(t, poll.Wait(3*time.Minute, func() error {
		if got := s.nodes.ReadyPods.Load(); got < int64(want) {
			return fmt.Errorf("got %d ready pods, want %d", got, want)
		}
		return nil
	}, poll.Every(20*time.Millisecond)))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
