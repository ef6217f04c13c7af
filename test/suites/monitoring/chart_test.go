//go:build cluster

package monitoring

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// expectedGaps has the selectors that may match no series. docs/operate/prometheus.md lists the permanent ones.
var expectedGaps = []struct {
	reason   string
	selector *regexp.Regexp
}{
	{"the component shares its process with the job apiserver or kubelet",
		regexp.MustCompile(`^(process|go)_.*(kube-scheduler|kube-controller-manager|kube-proxy|etcd)|^rest_client_.*kube-proxy`)},
	{"current Kubernetes lacks the series too",
		regexp.MustCompile(`^(scheduler_volume_scheduling_duration_|kubelet_node_config_error|storage_operation_errors_total)`)},
	{"the scheduler reads from shared caches", regexp.MustCompile(`^rest_client_.*kube-scheduler.*"GET"`)},
	{"the series appears with the first such event",
		regexp.MustCompile(`code=~"[345]\.\."|^(ALERTS|tripod_health_warnings|kubelet_evictions|kubelet_runtime_operations_errors_total|apiserver_request_terminations_total|` +
			`aggregator_unavailable_apiservice_total|controld_node_switched_off|controld_snapshot_check_success)\b|place!="directory"`)},
	{"disk I/O needs cgroup v2 and a block device", regexp.MustCompile(`^container_fs_(reads|writes)_`)},
	{"the series comes from a program that this test does not run",
		regexp.MustCompile(`^(kube|node|prometheus|alertmanager|grafana|reloader)_\w+ ?(\{|$)|job="[^"]*(alertmanager|kube-state-metrics|node-exporter)"`)},
}

// gapFinder explains why expressions lack data.
type gapFinder struct {
	prometheus
	recorded map[string]string // the expressions of each recorded metric
	exists   map[string]bool   // by selector
}

// gaps maps each selector of expr that has no series to its reason, or to "". It follows recording rules to their inputs.
func (f gapFinder) gaps(t *testing.T, expr string) map[string]string {
	found := map[string]string{}
	for _, selector := range selectors(expr) {
		if _, known := f.exists[selector]; !known {
			f.exists[selector] = len(f.query(t, "count("+selector+")")) > 0
		}
		if f.exists[selector] {
			continue
		}
		reason := gapReason(selector)
		if inputs := f.gaps(t, f.recorded[metricName(selector)]); reason == "" && len(inputs) > 0 {
			maps.Copy(found, inputs)
		} else {
			found[selector] = reason
		}
	}
	return found
}

func gapReason(selector string) string {
	for _, gap := range expectedGaps {
		if gap.selector.MatchString(selector) {
			return gap.reason
		}
	}
	return ""
}

// checkChartData requires a result from each dashboard query, and a series for each selector of each rule.
func checkChartData(t *testing.T, p prometheus, dashboards []query) {
	rules, recorded := p.rules(t), map[string]string{}
	for _, r := range rules {
		if r.Type == "recording" && !strings.Contains(r.Query, r.Name) {
			recorded[r.Name] += r.Query + "\n + "
		}
	}
	var explained []string
	err := poll.Wait(90*time.Second, func() error {
		finder := gapFinder{p, recorded, map[string]bool{}}
		var problems []error
		explained = nil
		report := func(title, expr string) (hasGaps bool) {
			gaps := finder.gaps(t, expr)
			names := map[string][]string{}
			for selector, reason := range gaps {
				if reason == "" {
					problems = append(problems, fmt.Errorf("%s lacks %s", title, selector))
				} else {
					names[reason] = append(names[reason], metricName(selector))
				}
			}
			for reason, list := range names {
				slices.Sort(list)
				explained = append(explained, fmt.Sprintf("%s: %s lacks %v", reason, title, slices.Compact(list)))
			}
			return len(gaps) > 0
		}
		for _, r := range rules {
			report(r.Type+" rule "+r.Name, r.Query)
		}
		for _, q := range dashboards {
			if len(p.query(t, q.expr)) == 0 && !report("dashboard "+q.title, q.expr) {
				problems = append(problems, fmt.Errorf("dashboard %s has its series, but no result: %s", q.title, q.expr))
			}
		}
		return errors.Join(problems...)
	}, poll.Every(scrapeInterval))
	slices.Sort(explained)
	t.Logf("checked %d rules and %d dashboard queries; expected gaps:\n%s", len(rules), len(dashboards), strings.Join(explained, "\n"))
	testbed.Must(t, err)
}
