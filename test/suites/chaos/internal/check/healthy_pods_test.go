package check

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

var (
	starvedPeers  = history.Step{Interval: secondsInterval(480, 520), ImpairedHosts: []int{1, 2}}
	powerCutHost1 = history.Step{Interval: secondsInterval(440, 460), DisturbedHosts: []int{1}}
	powerCutHost2 = history.Step{Interval: secondsInterval(440, 460), DisturbedHosts: []int{2}}
	earlyPowerCut = history.Step{Interval: secondsInterval(140, 160), DisturbedHosts: []int{1}}
	webRollout    = history.Step{Interval: secondsInterval(480, 490), ChangedWorkloads: []string{"web"}}
)

func TestHealthyPodsRun_OnlyOwnHostOrRequestExcusesAChange(t *testing.T) {
	mark := func(p *history.Pod) { p.ReadySince = time.Time{} }
	evict := func(p *history.Pod) { p.Terminating = true }
	for name, c := range map[string]struct {
		step   history.Step
		change func(*history.Pod)
		want   string
	}{
		"unchanged":              {starvedPeers, func(*history.Pod) {}, ""},
		"marked":                 {starvedPeers, mark, "marked as not ready"},
		"marked between samples": {starvedPeers, func(p *history.Pod) { p.ReadySince = timeAtSecond(505) }, "marked as not ready"},
		"restarted":              {starvedPeers, func(p *history.Pod) { p.Restarts++ }, "restarted"},
		"evicted":                {starvedPeers, evict, "deleted"},
		"replaced":               {starvedPeers, func(p *history.Pod) { p.UID = "other" }, "deleted"},
		"own host recovering":    {powerCutHost1, mark, ""},
		"own host recovered":     {earlyPowerCut, mark, "marked as not ready"},
		"another host":           {powerCutHost2, mark, "marked as not ready"},
		"deleted by a rollout":   {webRollout, evict, ""},
		"marked in a rollout":    {webRollout, mark, "marked as not ready"},
	} {
		before := history.Pod{UID: "uid", Node: "n1", Workload: "web", Host: 1, Created: timeAtSecond(0), ReadySince: timeAtSecond(1)}
		after := before
		c.change(&after)
		h := &history.History{Steps: []history.Step{c.step}, APISamples: []history.APISample{
			{Interval: secondsInterval(500, 501), Pods: []history.Pod{before}}, {Interval: secondsInterval(510, 511), Pods: []history.Pod{after}},
		}}
		expectViolation(t, name, SafetyViolations(h), "healthy-pods-run", c.want)
	}
}

func TestHealthyPodsServe_OneFailedRequestIsAViolation(t *testing.T) {
	good := []history.Probe{{Interval: secondsInterval(500, 501)}}
	bad := []history.Probe{{Interval: secondsInterval(500, 501), Error: "refused"}}
	for name, c := range map[string]struct {
		step                   history.Step
		snapshotAt             int // of a restore just before the request; 0 for none
		resident, loadBalancer []history.Probe
		want                   string
	}{
		"served":                          {starvedPeers, 0, good, good, ""},
		"resident, starved peers":         {starvedPeers, 0, bad, good, "its resident pod"},
		"resident, own host":              {powerCutHost1, 0, bad, good, ""},
		"resident, another host":          {powerCutHost2, 0, bad, good, "its resident pod"},
		"snapshot from before the reboot": {earlyPowerCut, 100, bad, good, ""},
		"snapshot from after the reboot":  {earlyPowerCut, 300, bad, good, "its resident pod"},
		"load balancer, starved peers":    {starvedPeers, 0, good, bad, "load balancer"},
		"load balancer, any host":         {powerCutHost2, 0, good, bad, ""},
		"load balancer, rollout":          {webRollout, 0, good, bad, ""},
	} {
		h := &history.History{
			Steps: []history.Step{c.step}, ResidentProbesByHost: map[int][]history.Probe{1: c.resident, 2: good},
			ProbesByTarget: map[string][]history.Probe{history.LoadBalancerTarget + "web": c.loadBalancer},
		}
		if c.snapshotAt > 0 {
			h.Restores = []history.Restore{{Interval: secondsInterval(480, 490), SnapshotTaken: secondsInterval(c.snapshotAt, c.snapshotAt+1)}}
		}
		expectViolation(t, name, SafetyViolations(h), "healthy-pods-serve", c.want)
	}
}
