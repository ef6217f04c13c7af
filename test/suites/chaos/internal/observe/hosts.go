package observe

import (
	"context"
	_ "embed"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

//go:embed resources.sh
var resourcesScript string

//go:embed owned_rules.sed
var ruleFilterSedScript string

func (o *Observer) sampleHost(ctx context.Context, host int) error {
	began := time.Now()
	out, err := o.driver.Sh(ctx, host, "rule_filter=$(cat <<'END'\n"+ruleFilterSedScript+"END\n)\n"+resourcesScript)
	if err != nil {
		return err
	}
	sample := history.HostSample{Interval: history.Since(began)}
	for line := range strings.Lines(out) {
		owner, kind, _ := strings.Cut(strings.TrimSpace(line), " ")
		sample.Resources = append(sample.Resources, history.HostResource{Kind: kind, Owner: owner})
	}
	o.recorder.WithHistory(func(h *history.History) { h.SamplesByHost[host] = append(h.SamplesByHost[host], sample) })
	return nil
}

// statusSampler runs `controld status` on a peer every 45 s, and every 5 s during a long outage.
func (o *Observer) statusSampler(peer int) sampler {
	var last time.Time
	return sampler{5 * time.Second, func(ctx context.Context) error {
		var due bool
		o.recorder.WithHistory(func(h *history.History) { due = isStatusSampleDue(h, last, time.Now()) })
		if !due {
			return nil
		}
		last = time.Now()
		return o.sampleStatus(ctx, peer)
	}}
}

// longOutageThreshold is a little less than the outage that `controld status` must report.
const longOutageThreshold = 50 * time.Second

func isStatusSampleDue(h *history.History, last, now time.Time) bool {
	for _, probes := range h.ProbesByTarget {
		for i := len(probes) - 1; i >= 0 && probes[i].Error != ""; i-- {
			if now.Sub(probes[i].Ended) >= longOutageThreshold {
				return true
			}
		}
	}
	return now.Sub(last) >= 45*time.Second
}

func (o *Observer) sampleStatus(ctx context.Context, peer int) error {
	began := time.Now()
	code, _, err := o.driver.ExitCode(ctx, peer, "timeout 20 controld status")
	if err != nil {
		return err
	}
	status := history.StatusCommandRun{Interval: history.Since(began), Host: peer, ExitCode: code}
	o.recorder.WithHistory(func(h *history.History) { h.StatusCommandRuns = append(h.StatusCommandRuns, status) })
	return nil
}
