package observe

import (
	"context"
	_ "embed"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/chaos/internal/history"
)

//go:embed resources.sh
var resourcesScript string

func (o *Observer) sampleHost(ctx context.Context, host int) error {
	began := time.Now()
	out, err := o.bed.Sh(ctx, host, resourcesScript)
	if err != nil {
		return err
	}
	sample := history.HostSample{Interval: history.Since(began)}
	for line := range strings.Lines(out) {
		owner, kind, _ := strings.Cut(strings.TrimSpace(line), " ")
		sample.Resources = append(sample.Resources, history.Resource{Kind: kind, Owner: owner})
	}
	o.recorder.With(func(h *history.History) { h.HostSamples[host] = append(h.HostSamples[host], sample) })
	return nil
}

func (o *Observer) sampleStatus(ctx context.Context, peer int) error {
	began := time.Now()
	code, _, err := o.bed.ExitCode(ctx, peer, "timeout 20 controld status")
	if err != nil {
		return err
	}
	status := history.Status{Interval: history.Since(began), Host: peer, ExitCode: code}
	o.recorder.With(func(h *history.History) { h.Statuses = append(h.Statuses, status) })
	return nil
}
