//go:build cluster

package monitoring

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

var (
	// routingAlerts are the chart's signals to Alertmanager, which report no problem.
	routingAlerts = []string{"Watchdog", "InfoInhibitor"}
	rangePattern  = regexp.MustCompile(`\[(\d\w+)\]`)
	burnFactor    = regexp.MustCompile(`> \(([\d.]+) \* 0\.01\)`)
)

// checkAlerts fails if an alert has fired, or if one is pending that would fire in a longer run.
func checkAlerts(t *testing.T, p prometheus) {
	began := time.Now()
	err := poll.Wait(150*time.Second, func() error {
		rules := p.rules(t)
		if !slices.ContainsFunc(rules, func(r rule) bool { return r.Name == "TripodPeerDown" }) {
			t.Fatal("Tripod's rules are not loaded")
		}
		var problems []error
		for _, r := range rules {
			// Rates over the restarted daemons need two scrapes.
			if r.Health != "ok" || r.LastEvaluation.Before(began.Add(2*scrapeInterval)) {
				return fmt.Errorf("%s has the health %q since %s: %s", r.Name, r.Health, r.LastEvaluation, r.LastError)
			}
			for _, a := range r.Alerts {
				if !slices.Contains(routingAlerts, r.Name) && !resolvesInTime(t, p, r, a) {
					problems = append(problems, fmt.Errorf("%+v would fire after %v s: %s", a, r.Duration, r.Query))
				}
			}
		}
		return errors.Join(problems...)
	}, poll.Every(5*time.Second))
	if err != nil {
		t.Error(err)
	}
	t.Logf("failed API requests:\n%v", p.query(t, `apiserver_request_total{code=~"5.."}`))
	for _, s := range p.query(t, `count_over_time(ALERTS{alertname!~"`+strings.Join(routingAlerts, "|")+`"}[1d])`) {
		t.Logf("%v lasted %s", s.Metric, time.Duration(s.Value)*scrapeInterval)
		if s.Metric["alertstate"] == "firing" {
			t.Errorf("%s has fired", s.Metric["alertname"])
		}
	}
}

// resolvesInTime reports whether a pending alert's cause is over, and will leave the rule's ranges before "for" ends.
func resolvesInTime(t *testing.T, p prometheus, r rule, a alert) bool {
	left := r.Duration - time.Since(a.ActiveAt).Seconds()
	if match := burnFactor.FindStringSubmatch(r.Query); match != nil {
		// An error budget's range is longer than the whole run, so further good requests dilute the error ratio.
		percent, err := strconv.ParseFloat(match[1], 64)
		testbed.Must(t, err)
		history := float64(p.query(t, `max(count_over_time(up[1d]))`)[0].Value) * scrapeInterval.Seconds()
		return left > 0 && float64(a.Value)*history/(history+left) < percent/100 && len(p.query(t,
			`sum(rate(apiserver_request_total{code=~"5.."}[1m])) / sum(rate(apiserver_request_total[1m])) > 0.01
			or sum(rate(apiserver_request_sli_duration_seconds_bucket{verb!="WATCH", le=~"1|1.0"}[1m]))
			/ sum(rate(apiserver_request_sli_duration_seconds_count{verb!="WATCH"}[1m])) < 0.99`)) == 0
	}
	ranges := rangePattern.FindAllStringSubmatch(r.Query, -1)
	for _, match := range ranges {
		length, err := model.ParseDuration(match[1])
		testbed.Must(t, err)
		if time.Duration(length).Seconds() >= left {
			return false
		}
	}
	return len(ranges) > 0 && len(p.query(t, rangePattern.ReplaceAllString(r.Query, "[1m]"))) == 0
}
