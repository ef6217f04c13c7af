//go:build cluster

package monitoring

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func TestMonitoring(t *testing.T) {
	config, binary := loadConfiguration(t), prometheusBinary(t)
	bed := testbed.New(t, testbed.Spec{Name: "monitoring", Peers: 3, Images: []string{"client"}})
	p := prometheus{bed.HTTPClient(time.Minute), net.JoinHostPort(bed.Host(1).Addr(), "9090")}
	targets := len(config.jobs) * len(bed.Peers())

	if !t.Run("install", func(t *testing.T) {
		bed.AwaitHealthy(t)
		bed.Host(1).Run(t, "kubectl delete deployment client --ignore-not-found; controld snapshot save")
		bed.Apply(t, "default", readSource(t, "test/suites/monitoring/testdata/objects.yaml"))
		startPrometheus(t, bed, binary, config)
		bed.Host(1).Run(t, "kubectl rollout status deployment/client --timeout 3m")
		p.awaitTargets(t, targets)
	}) {
		return
	}
	t.Run("scraping", func(t *testing.T) { checkScraping(t, p) })
	t.Run("dashboard", func(t *testing.T) {
		awaitResults(t, p, dashboardQueries(t, readSource(t, exampleDir+"dashboard.json")))
	})
	if config.chartQueries != nil {
		t.Run("chart", func(t *testing.T) { checkChartData(t, p, config.chartQueries) })
	}
	t.Run("restart", func(t *testing.T) {
		for left := slices.Clone(bed.Peers()); len(left) > 0; {
			i := max(0, slices.Index(left, bed.Leader(t))) // The leader goes first, which causes the most elections.
			restart(t, bed, left[i])
			left = slices.Delete(left, i, i+1)
		}
		p.awaitTargets(t, targets)
	})
	t.Run("alerts", func(t *testing.T) { checkAlerts(t, p) })
}

func restart(t *testing.T, bed *testbed.Testbed, host testbed.Host) {
	host.Run(t, "systemctl restart controld noded")
	bed.AwaitHealthy(t)
	// Other hosts probe /readyz while the peer starts, and those failures count.
	const allowed = 60
	var failed int
	for _, match := range failedReads.FindAllStringSubmatch(host.Kubectl(t, "get", "--raw", "/metrics"), -1) {
		n, err := strconv.Atoi(match[1])
		testbed.Must(t, err)
		failed += n
	}
	if failed > allowed {
		t.Errorf("%s: got %d failed reads after a restart, want at most %d", host, failed, allowed)
	}
}

var failedReads = regexp.MustCompile(`(?m)^apiserver_request_total\{code="5.*verb="GET".* (\S+)$`)

func checkScraping(t *testing.T, p prometheus) {
	awaitResults(t, p, []query{
		{"build", `count(kubernetes_build_info{job="apiserver"}) == 3`},
		{"API server's client", `rest_client_requests_total{job="apiserver"} > 0`},
		{"scheduler's client", `rest_client_requests_total{job="kube-scheduler", method="POST"} > 0`},
		{"controllers' client", `rest_client_requests_total{job="kube-controller-manager"} > 0`},
		{"scheduler", `scheduler_schedule_attempts_total{job="kube-scheduler"} > 0`},
		{"work queues", `workqueue_adds_total{job="kube-controller-manager", name="deployment"} > 0`},
		{"leader", `sum(etcd_server_has_leader{job="kube-etcd"}) == 3`},
		{"store size", `etcd_mvcc_db_total_size_in_bytes{job="kube-etcd"} < etcd_server_quota_backend_bytes`},
		{"rule syncs", `kubeproxy_sync_proxy_rules_duration_seconds_count{job="kube-proxy"} > 0`},
		{"network programming", `kubeproxy_network_programming_duration_seconds_count{job="kube-proxy"} > 0`},
		{"DNS", `coredns_dns_requests_total{job="coredns"} > 0`},
	})
	const duplicates = `count by (__name__, instance, name, component) (group by (__name__, instance, name, component, job) ({job!="", __name__!~"up|scrape_.*|ALERTS.*|.*:.*"})) > 1
		or workqueue_depth{name=~"controller/.*"}`
	if got := p.query(t, duplicates); len(got) > 0 {
		t.Errorf("got series in more than one job:\n%v", got)
	}
}

func awaitResults(t *testing.T, p prometheus, queries []query) {
	t.Helper()
	poll.UntilNoError(t, time.Minute, "every query has a result", func() error {
		var empty []error
		for _, q := range queries {
			if len(p.query(t, q.expr)) == 0 {
				empty = append(empty, fmt.Errorf("%s: %s", q.title, q.expr))
			}
		}
		return errors.Join(empty...)
	}, poll.Every(3*time.Second))
}
