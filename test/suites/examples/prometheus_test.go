//go:build cluster

package examples

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// queryAPI calls the Prometheus API from inside its pod, because its NetworkPolicy denies all other clients.
func (s exampleCluster) queryAPI(path string, data any) error {
	out, err := s.TryKubectl("-n", "tripod-prometheus", "exec", "deployment/prometheus", "--", "wget", "-qO-", "http://127.0.0.1:9090/api/v1/"+path)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), &struct{ Data any }{data})
}

// checkQueryHasSeries returns an error if a PromQL expression yields no series.
func (s exampleCluster) checkQueryHasSeries(expression string) error {
	var found struct{ Result []any }
	if err := s.queryAPI("query?query="+url.QueryEscape(expression), &found); err != nil {
		return err
	}
	if len(found.Result) == 0 {
		return fmt.Errorf("there is no %s", expression)
	}
	return nil
}

type rule struct{ Name, Query, Health, State, LastError string }

func (s exampleCluster) rules() (all []rule, err error) {
	var data struct{ Groups []struct{ Rules []rule } }
	if err := s.queryAPI("rules", &data); err != nil {
		return nil, err
	}
	for _, g := range data.Groups {
		all = append(all, g.Rules...)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("no rules are loaded")
	}
	return all, nil
}

func (s exampleCluster) checkAllTargetsScraped(t *testing.T) {
	for i := 1; i <= testbed.Hosts; i++ {
		for _, want := range []string{
			fmt.Sprintf(`up{job="apiserver", instance=%q} == 1`, net.JoinHostPort(s.Host(i).Addr(), "6443")),
			fmt.Sprintf(`up{job="kubelet", metrics_path="/metrics", node=%q} == 1`, s.Host(i).Name()),
			fmt.Sprintf(`node_memory_working_set_bytes{metrics_path="/metrics/resource", node=%q}`, s.Host(i).Name()),
			fmt.Sprintf(`container_memory_working_set_bytes{metrics_path="/metrics/cadvisor", node=%q}`, s.Host(i).Name()),
		} {
			testbed.Eventually(t, 2*time.Minute, "a scrape", func() error { return s.checkQueryHasSeries(want) })
		}
	}
}

var (
	// seriesSelectorPattern matches the series selectors in an expression. It also matches similarly named functions, with their
	// opening parenthesis.
	seriesSelectorPattern = regexp.MustCompile(`\b(up|[a-z]+(?:_[a-z]+)+)\b(\{[^}]*\}|\()?`)
	// optionalSeries matches series that a healthy peer may lack: those of snapshot destinations that the fleet does
	// not have, that of hosts that are switched off, health warnings, one that appears ten minutes after startup, and the
	// targets of jobs that an operator adds.
	optionalSeries = regexp.MustCompile(`place!="directory"|^controld_snapshot_check_success$|^controld_node_switched_off$|^tripod_health_warnings\{|^up\{job!~`)
)

func (s exampleCluster) checkRuleSeriesExist(t *testing.T) {
	// A restarted peer exports no snapshot metric until its next snapshot.
	if s.checkQueryHasSeries("controld_snapshot_last_success_timestamp_seconds") != nil {
		s.Host(1).Run(t, "controld snapshot save")
	}
	rules, err := s.rules()
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]string{}
	for _, r := range rules {
		found := seriesSelectorPattern.FindAllStringSubmatch(r.Query, -1)
		if len(found) == 0 {
			t.Errorf("%s names no series: %s", r.Name, r.Query)
		}
		for _, m := range found {
			if m[2] != "(" && !optionalSeries.MatchString(m[0]) {
				named[m[0]] = r.Name
			}
		}
	}
	for _, series := range slices.Sorted(maps.Keys(named)) {
		t.Run(series, func(t *testing.T) {
			testbed.Eventually(t, 40*time.Second, "the series of "+named[series], func() error { return s.checkQueryHasSeries(series) })
		})
	}
}

// checkNoAlertsWhenIdle also rejects pending alerts, because they would fire later.
func (s exampleCluster) checkNoAlertsWhenIdle(t *testing.T) {
	testbed.Eventually(t, time.Minute, "rules that were evaluated, and are silent", func() error {
		rules, err := s.rules()
		for _, r := range rules {
			if r.Health != "ok" || r.State != "inactive" {
				return fmt.Errorf("%s is %s, its health %s %s", r.Name, r.State, r.Health, r.LastError)
			}
		}
		return err
	})
}

// startFakeAlertmanager starts a fake Alertmanager, configured as the manual describes. The result becomes true when it receives
// the alert for the node.
func (s exampleCluster) startFakeAlertmanager(t *testing.T, alert, node string) *atomic.Bool {
	l, err := s.Cluster().Listen()
	if err != nil {
		t.Fatal(err)
	}
	var received atomic.Bool
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var alerts []struct{ Labels map[string]string }
		if err := json.NewDecoder(r.Body).Decode(&alerts); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
		for _, a := range alerts {
			if a.Labels["alertname"] == alert && a.Labels["node"] == node {
				received.Store(true)
			}
		}
	})}
	go server.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
	s.apply(t, "tripod-prometheus", "configmap/alertmanagers",
		fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: alertmanagers}\ndata: {site.yaml: '[{targets: [%q]}]'}", l.Addr()))
	return &received
}

func (s exampleCluster) checkAlertFiresWhenNodedStops(t *testing.T) {
	// Avoid the host of Prometheus, whose noded must deliver the ConfigMap.
	host := testbed.Hosts
	if s.Host(1).Run(t, "kubectl -n tripod-prometheus get pods -o 'jsonpath={.items[0].spec.nodeName}'") == s.Host(host).Name() {
		host--
	}
	received := s.startFakeAlertmanager(t, "TripodNodeDown", s.Host(host).Name())
	t.Cleanup(func() {
		s.Host(host).Run(t, "systemctl start noded")
		testbed.Eventually(t, 2*time.Minute, "the cluster is healthy", s.CheckHealthy)
	})
	s.Host(host).Run(t, "systemctl stop noded")
	testbed.Eventually(t, 4*time.Minute, "the alert", func() error {
		if !received.Load() {
			return fmt.Errorf("got no alert for %s", s.Host(host).Name())
		}
		return nil
	})
}
