//go:build cluster

package autoscaling

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// loadBalancers is high enough that the hosts that are switched off announce some of the addresses.
const loadBalancers = 8

func (s *site) scale(t *testing.T, replicas int) {
	t.Helper()
	s.Host(1).Kubectl(t, "scale", "deployment/web", "--replicas", strconv.Itoa(replicas))
}

// awaitReplicas waits until exactly this many pods exist and are ready, and returns their nodes by pod name.
func (s *site) awaitReplicas(t *testing.T, replicas int) map[string]string {
	t.Helper()
	nodes := map[string]string{}
	testbed.Await(t, "the application is ready", func() error {
		pods, err := s.kube.CoreV1().Pods("default").List(t.Context(), metav1.ListOptions{LabelSelector: "app=web"})
		if err != nil {
			return err
		}
		clear(nodes)
		for _, pod := range pods.Items {
			if podstate.Active(&pod) && podstate.Ready(&pod) {
				nodes[pod.Name] = pod.Spec.NodeName
			}
		}
		if len(nodes) != replicas || len(pods.Items) != replicas {
			return fmt.Errorf("got %d pods, of which %v are ready, want %d", len(pods.Items), nodes, replicas)
		}
		return nil
	})
	return nodes
}

// deploy starts the application and returns its load balancer addresses once they answer.
func (s *site) deploy(t *testing.T, replicas int) (addresses []string) {
	s.Host(1).Kubectl(t, "apply", "-f", "application.yaml")
	s.scale(t, replicas)
	services := s.kube.CoreV1().Services("default")
	for i := range loadBalancers {
		address := fmt.Sprintf("%s.%d", s.Fleet.Net, 200+i)
		_, err := services.Create(t.Context(), &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("web-", i)}, Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeLoadBalancer, LoadBalancerIP: address, Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Port: 8080}},
		}}, metav1.CreateOptions{})
		testbed.Must(t, err)
		addresses = append(addresses, address)
	}
	s.awaitReplicas(t, replicas)
	for _, address := range addresses {
		testbed.Await(t, "the load balancer answers", func() error { return s.request(address) })
	}
	testbed.Await(t, "a worker announces an address", func() error {
		if !slices.ContainsFunc(s.workers, func(host int) bool {
			_, err := s.Host(host).Try("ip -o address show dev eth0 | grep -F 'inet " + s.Fleet.Net + ".2'")
			return err == nil
		}) {
			return errors.New("none does, so the test would not cover the handover")
		}
		return nil
	})
	return addresses
}

// request opens a new connection, so it is never retried.
func (s *site) request(address string) error {
	response, err := s.HTTPClient(10 * time.Second).Get("http://" + address + ":8080/")
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s answered %s", address, response.Status)
	}
	return errors.Join(err, response.Body.Close())
}

// sendRequests fails the test for every request that fails before the returned function is called.
func (s *site) sendRequests(t *testing.T, addresses []string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	var sent, failed atomic.Int64
	for _, address := range addresses {
		clients.Go(func() {
			for ticks := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-ticks {
				sent.Add(1)
				if start, err := time.Now(), s.request(address); err != nil && failed.Add(1) <= 20 {
					t.Errorf("the request at %s failed: %v", start.Format(time.StampMilli), err)
				}
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
		t.Logf("measured: %d of %d requests failed", failed.Load(), sent.Load())
	}
}
