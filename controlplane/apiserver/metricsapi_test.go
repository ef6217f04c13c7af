package apiserver_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	aggregator "k8s.io/kube-aggregator/pkg/client/clientset_generated/clientset"
	metricsclient "k8s.io/metrics/pkg/client/clientset/versioned"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// addNodeWithMetrics registers a node that reports 1 MiB of memory usage, and requires a client certificate from the
// cluster CA.
func addNodeWithMetrics(t *testing.T, c *cluster, name string) {
	t.Helper()
	ca, err := c.dir.Authority()
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "system:node:" + name, Server: true, IPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	pem, err := os.ReadFile(c.dir.CACert())
	if err != nil {
		t.Fatal(err)
	}
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM(pem)
	reg := prometheus.NewRegistry()
	reg.MustRegister(prometheus.NewCounter(prometheus.CounterOpts{Name: "node_cpu_usage_seconds_total"}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "node_memory_working_set_bytes"}, func() float64 { return 1 << 20 }))
	s := httptest.NewUnstartedServer(promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: clients}
	s.StartTLS()
	t.Cleanup(s.Close)
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"metered": "yes"}}}
	node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "127.0.0.1"}}
	node.Status.DaemonEndpoints.KubeletEndpoint.Port = int32(s.Listener.Addr().(*net.TCPAddr).Port)
	nodes, ctx := c.admin(t).CoreV1().Nodes(), testContext(t)
	if _, err := nodes.Create(ctx, node, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), within)
		defer cancel()
		if err := nodes.Delete(ctx, name, metav1.DeleteOptions{}); err != nil {
			t.Error(err)
		}
	})
}

func TestMetricsAPI_YieldsToExternalAPIService(t *testing.T) {
	c, ctx := start(t), testContext(t)
	cfg := c.as(t, "admin", "system:masters")
	cs := client(t, cfg)
	usage, agg := metricsclient.NewForConfigOrDie(cfg), aggregator.NewForConfigOrDie(cfg).ApiregistrationV1().APIServices()
	addNodeWithMetrics(t, c, "metered")

	// checkDiscovery checks the group's versions in aggregated and in legacy discovery.
	checkDiscovery := func(want ...string) error {
		for _, d := range []discovery.DiscoveryInterface{discovery.NewDiscoveryClientForConfigOrDie(cfg), discovery.NewDiscoveryClientForConfigOrDie(cfg).WithLegacy()} {
			groups, err := d.ServerGroups()
			if err != nil {
				return err
			}
			var got []string
			for _, g := range groups.Groups {
				for _, v := range g.Versions {
					if g.Name == "metrics.k8s.io" {
						got = append(got, v.Version)
					}
				}
			}
			// Aggregated discovery omits a version whose server is unavailable.
			if !slices.Equal(got, want) && (got != nil || len(want) != 1) {
				return fmt.Errorf("discovery has the versions %v, want %v", got, want)
			}
		}
		return nil
	}
	checkBuiltIn := func() error {
		if err := checkDiscovery("v1", "v1beta1"); err != nil {
			return err
		}
		for _, d := range []discovery.DiscoveryInterface{cs.Discovery(), cs.Discovery().WithLegacy()} {
			_, lists, err := d.ServerGroupsAndResources()
			if err != nil {
				return err
			}
			i := slices.IndexFunc(lists, func(l *metav1.APIResourceList) bool { return l.GroupVersion == "metrics.k8s.io/v1" })
			var got []string
			for _, r := range lists[i].APIResources {
				got = append(got, fmt.Sprintf("%s %s %s %v %v", r.Name, r.SingularName, r.Kind, r.Namespaced, r.Verbs))
			}
			// Without the delete and watch verbs, the garbage collector and namespace deletion ignore these resources.
			if !slices.Equal(got, []string{"nodes nodemetrics NodeMetrics false [get list]", "pods podmetrics PodMetrics true [get list]"}) {
				return fmt.Errorf("resources are %q", got)
			}
		}
		for _, path := range []string{"/apis/", "/apis/metrics.k8s.io/"} {
			if b, err := cs.RESTClient().Get().AbsPath(path).DoRaw(ctx); err != nil || !strings.Contains(string(b), `"metrics.k8s.io/v1beta1"`) {
				return fmt.Errorf("%s: %s, %v", path, b, err)
			}
		}
		paths, err := cs.Discovery().OpenAPIV3().Paths()
		if err != nil || paths["apis/metrics.k8s.io/v1"] == nil {
			return fmt.Errorf("OpenAPI lacks the group: %v", err)
		}
		b, err := paths["apis/metrics.k8s.io/v1"].Schema("application/json")
		if err != nil || !strings.Contains(string(b), `"x-kubernetes-group-version-kind":[{"group":"metrics.k8s.io","kind":"PodMetrics","version":"v1"}]`) {
			return fmt.Errorf("OpenAPI does not say which schema PodMetrics have: %v", err)
		}
		n, err := usage.MetricsV1().NodeMetricses().Get(ctx, "metered", metav1.GetOptions{})
		if err != nil || n.Usage.Memory().String() != "1Mi" {
			return fmt.Errorf("v1: %v, %v", n, err)
		}
		l, err := usage.MetricsV1beta1().NodeMetricses().List(ctx, metav1.ListOptions{LabelSelector: "metered", FieldSelector: "metadata.name=metered"})
		if err != nil || len(l.Items) != 1 {
			return fmt.Errorf("v1beta1: %v, %v", l, err)
		}
		return nil
	}
	poll.UntilNoError(t, within, "the built-in metrics API is served", checkBuiltIn)

	b, err := cs.RESTClient().Get().AbsPath("/apis/metrics.k8s.io/v1/nodes").Param("labelSelector", "metered").SetHeader("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io").DoRaw(ctx)
	var table metav1.Table
	if err != nil || json.Unmarshal(b, &table) != nil || len(table.Rows) != 1 || table.Rows[0].Cells[2] != "1Mi" {
		t.Errorf("got table %s, %v; want one row with 1Mi", b, err)
	}
	if _, err := usage.MetricsV1().PodMetricses("default").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=x"}); !apierrors.IsBadRequest(err) {
		t.Errorf("unsupported field selector: got %v, want BadRequest", err)
	}
	if _, err := metricsclient.NewForConfigOrDie(c.as(t, "stranger")).MetricsV1().PodMetricses("default").List(ctx, metav1.ListOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("a user without a role: got %v, want Forbidden", err)
	}

	const apiServiceName = "v1beta1.metrics.k8s.io"
	if _, err := agg.Create(ctx, &apiregistrationv1.APIService{ObjectMeta: metav1.ObjectMeta{Name: apiServiceName}, Spec: apiregistrationv1.APIServiceSpec{
		Group: "metrics.k8s.io", Version: "v1beta1", GroupPriorityMinimum: 100, VersionPriority: 100, InsecureSkipTLSVerify: true,
		Service: &apiregistrationv1.ServiceReference{Namespace: "kube-system", Name: "metrics-server"},
	}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.UntilNoError(t, within, "the group is routed to metrics-server, which is not running", func() error {
		if _, err := usage.MetricsV1beta1().NodeMetricses().List(ctx, metav1.ListOptions{}); !apierrors.IsServiceUnavailable(err) {
			return fmt.Errorf("v1beta1: %v", err)
		}
		if _, err := usage.MetricsV1().NodeMetricses().List(ctx, metav1.ListOptions{}); !apierrors.IsNotFound(err) {
			return fmt.Errorf("v1: %v", err)
		}
		if paths, err := cs.Discovery().OpenAPIV3().Paths(); err != nil || paths["apis/metrics.k8s.io/v1"] != nil {
			return fmt.Errorf("OpenAPI still lists the built-in group: %v", err)
		}
		return checkDiscovery("v1beta1")
	})
	if err := agg.Delete(ctx, apiServiceName, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.UntilNoError(t, within, "the built-in metrics API is served again", checkBuiltIn)
}
