package apiserver_test

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func withPriority(config *rest.Config, use func(*rest.Config)) *rest.Config {
	use(config)
	return config
}

// awaitPriorityLevel waits until a GET of path is served at the wanted level.
func awaitPriorityLevel(t *testing.T, c *cluster, config *rest.Config, path, want string) {
	t.Helper()
	httpClient, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatal(err)
	}
	levels := c.admin(t).FlowcontrolV1().PriorityLevelConfigurations()
	poll.UntilNoError(t, within, "a request at the level "+want, func() error {
		level, err := levels.Get(t.Context(), want, metav1.GetOptions{})
		if err != nil {
			return err
		}
		response, err := httpClient.Get(config.Host + path)
		if err != nil {
			return err
		}
		_ = response.Body.Close()
		got := response.Header.Get(flowcontrolv1.ResponseHeaderMatchedPriorityLevelConfigurationUID)
		if got != string(level.UID) || response.StatusCode == http.StatusTooManyRequests {
			return fmt.Errorf("got %s at the level with UID %s, want UID %s", response.Status, got, level.UID)
		}
		return nil
	})
}

func TestFairness_ClassifiesInProcessClients(t *testing.T) {
	c := start(t)
	const pods = "/api/v1/namespaces/default/pods"
	controller := withPriority(c.server.LoopbackConfig(), apiserver.UseControllerPriority)
	awaitPriorityLevel(t, c, controller, pods, "tripod-controllers")
	awaitPriorityLevel(t, c, controller, pods+"?watch=1", "exempt")
	awaitPriorityLevel(t, c, c.server.LoopbackConfig(), pods, "exempt")
	awaitPriorityLevel(t, c, withPriority(c.as(t, controllerauth.SchedulerUser, controllerauth.Group), apiserver.UseSchedulerPriority), pods, "tripod-scheduler")
	awaitPriorityLevel(t, c, withPriority(c.as(t, "ann"), apiserver.UseSchedulerPriority), pods, "global-default")
}

func TestFairness_SaturatedControllersBlockNobodyElse(t *testing.T) {
	c := start(t)
	controller := withPriority(c.server.LoopbackConfig(), apiserver.UseControllerPriority)
	awaitPriorityLevel(t, c, controller, "/api", "tripod-controllers")
	api := client(t, controller).CoreV1().RESTClient()
	// Each request holds its seat until its body ends.
	body, endBodies := io.Pipe()
	var requests sync.WaitGroup
	defer requests.Wait()
	defer func() { _ = endBodies.Close() }()
	poll.Until(t, within, "the controllers' requests are queued", func() bool {
		for range 20 {
			requests.Go(func() {
				api.Post().Namespace("default").Resource("configmaps").Body(io.NopCloser(body)).Do(t.Context())
			})
		}
		return counted(t, "apiserver_flowcontrol_current_inqueue_requests") > 20
	})

	awaitPriorityLevel(t, c, c.as(t, "system:node:a", "system:nodes"), "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a", "node-high")
	awaitPriorityLevel(t, c, withPriority(c.server.LoopbackConfig(), apiserver.UseSchedulerPriority), "/api", "tripod-scheduler")
	controller.UserAgent = "controld/endpointslice"
	awaitPriorityLevel(t, c, controller, "/api", "tripod-failover")
	// The allocation of a cluster IP is a nested loopback request.
	services := c.admin(t).CoreV1().Services("default")
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "nested"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}
	if _, err := services.Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := services.Delete(t.Context(), service.Name, metav1.DeleteOptions{}); err != nil {
		t.Error(err)
	}
}
