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

	"github.com/tripod-cluster/tripod/test/cluster"
)

// ask reads Prometheus' API from inside its pod, since its network policy lets nobody else.
func (s site) ask(path string, data any) error {
	out, err := s.Kubectl("-n", "tripod-prometheus", "exec", "deployment/prometheus", "--", "wget", "-qO-", "http://127.0.0.1:9090/api/v1/"+path)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), &struct{ Data any }{data})
}

// exists says by an error that an expression has no series.
func (s site) exists(expression string) error {
	var found struct{ Result []any }
	if err := s.ask("query?query="+url.QueryEscape(expression), &found); err != nil {
		return err
	}
	if len(found.Result) == 0 {
		return fmt.Errorf("there is no %s", expression)
	}
	return nil
}

type rule struct{ Name, Query, Health, State, LastError string }

func (s site) rules() (all []rule, err error) {
	var data struct{ Groups []struct{ Rules []rule } }
	if err := s.ask("rules", &data); err != nil {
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

func (s site) allAreScraped(t *testing.T) {
	for i := 1; i <= cluster.Hosts; i++ {
		for _, want := range []string{
			fmt.Sprintf(`up{job="apiserver", instance=%q} == 1`, net.JoinHostPort(s.Addr(i), "6443")),
			fmt.Sprintf(`up{job="kubelet", metrics_path="/metrics", node=%q} == 1`, s.Host(i)),
			fmt.Sprintf(`node_memory_working_set_bytes{metrics_path="/metrics/resource", node=%q}`, s.Host(i)),
			fmt.Sprintf(`container_memory_working_set_bytes{metrics_path="/metrics/cadvisor", node=%q}`, s.Host(i)),
		} {
			cluster.Eventually(t, 2*time.Minute, "a scrape", func() error { return s.exists(want) })
		}
	}
}

var (
	// selector finds the series of an expression, and functions of such a name with their bracket.
	selector = regexp.MustCompile(`\b(up|[a-z]+(?:_[a-z]+)+)\b(\{[^}]*\}|\()?`)
	// later are series that a well peer lacks: of places that the fleet has not, and of what comes ten minutes after a start.
	later = regexp.MustCompile(`place!="directory"|^controld_snapshot_check_success$`)
)

func (s site) seriesExist(t *testing.T) {
	// A peer that was restarted tells of no snapshot before its next one.
	if s.exists("controld_snapshot_last_success_timestamp_seconds") != nil {
		s.script(t, 1, "controld snapshot save")
	}
	rules, err := s.rules()
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]string{}
	for _, r := range rules {
		found := selector.FindAllStringSubmatch(r.Query, -1)
		if len(found) == 0 {
			t.Errorf("%s names no series: %s", r.Name, r.Query)
		}
		for _, m := range found {
			if m[2] != "(" && !later.MatchString(m[0]) {
				named[m[0]] = r.Name
			}
		}
	}
	for _, series := range slices.Sorted(maps.Keys(named)) {
		t.Run(series, func(t *testing.T) {
			cluster.Eventually(t, 40*time.Second, "the series of "+named[series], func() error { return s.exists(series) })
		})
	}
}

// silentAtRest wants no alert pending either: that would fire in its time.
func (s site) silentAtRest(t *testing.T) {
	cluster.Eventually(t, time.Minute, "rules that were evaluated, and are silent", func() error {
		rules, err := s.rules()
		for _, r := range rules {
			if r.Health != "ok" || r.State != "inactive" {
				return fmt.Errorf("%s is %s, its health %s %s", r.Name, r.State, r.Health, r.LastError)
			}
		}
		return err
	})
}

// alertmanager plays one, set as the manual says, and tells whether it has heard of an alert about a node.
func (s site) alertmanager(t *testing.T, alert, node string) *atomic.Bool {
	l, err := s.Listen()
	if err != nil {
		t.Fatal(err)
	}
	var heard atomic.Bool
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var alerts []struct{ Labels map[string]string }
		if err := json.NewDecoder(r.Body).Decode(&alerts); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
		for _, a := range alerts {
			if a.Labels["alertname"] == alert && a.Labels["node"] == node {
				heard.Store(true)
			}
		}
	})}
	go server.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
	s.apply(t, "tripod-prometheus", "configmap/alertmanagers",
		fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: alertmanagers}\ndata: {site.yaml: '[{targets: [%q]}]'}", l.Addr()))
	return &heard
}

func (s site) stoppedNodedIsTold(t *testing.T) {
	// Another host than its own, whose noded brings it the ConfigMap.
	host := cluster.Hosts
	if s.kubectl(t, "-n tripod-prometheus get pods -o jsonpath={.items[0].spec.nodeName}") == s.Host(host) {
		host--
	}
	heard := s.alertmanager(t, "TripodNodeDown", s.Host(host))
	t.Cleanup(func() {
		s.script(t, host, "systemctl start noded")
		cluster.Eventually(t, 2*time.Minute, "a whole cluster", s.Whole)
	})
	s.script(t, host, "systemctl stop noded")
	cluster.Eventually(t, 4*time.Minute, "the alert", func() error {
		if !heard.Load() {
			return fmt.Errorf("nothing was heard of %s", s.Host(host))
		}
		return nil
	})
}
