// Package observe samples the API, the hosts and the network during a chaos run, and records the results in the
// history. It uses client-go, the kernel's view on each host, and a client on the switch.
package observe

import (
	"context"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

// sampleTimeout limits one observation.
const sampleTimeout = 2 * time.Minute

// sampler takes one kind of observation. It records nothing if it returns an error.
type sampler struct {
	interval time.Duration
	sample   func(context.Context) error
}

func (s sampler) sampleOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	return s.sample(ctx)
}

// Observer takes the observations of a run.
type Observer struct {
	driver        *driver.Driver
	recorder      *history.Recorder
	loadBalancers []loadBalancer
	created       time.Time
}

// New returns an Observer of the deployed site. It waits until the site's load balancers have addresses.
func New(ctx context.Context, d *driver.Driver, recorder *history.Recorder) (*Observer, error) {
	o := &Observer{driver: d, recorder: recorder, created: time.Now()}
	return o, driver.Retry(ctx, o.findLoadBalancers)
}

// resourceSamplers observe the hosts and then the API, which is the order that the check for leftovers needs.
func (o *Observer) resourceSamplers() (samplers []sampler) {
	for _, host := range o.driver.AllHosts() {
		samplers = append(samplers, sampler{30 * time.Second, func(ctx context.Context) error { return o.sampleHost(ctx, host) }})
	}
	return append(samplers, sampler{10 * time.Second, o.sampleAPI})
}

func (o *Observer) allSamplers() []sampler {
	samplers := []sampler{
		{2 * time.Second, o.probeAPI},
		{5 * time.Second, o.sampleFencings},
		{2 * time.Second, func(context.Context) error { return o.sampleARP(driver.FirstBridge, o.driver.VIP()) }},
	}
	for _, lb := range o.loadBalancers {
		samplers = append(samplers,
			sampler{2 * time.Second, func(ctx context.Context) error { return o.probeLoadBalancer(ctx, lb) }},
			sampler{2 * time.Second, func(context.Context) error { return o.sampleARP(lb.bridge, lb.address) }})
	}
	for _, host := range o.driver.AllHosts() {
		samplers = append(samplers,
			sampler{time.Second, func(ctx context.Context) error { return o.probeResident(ctx, host) }},
			sampler{time.Minute, func(ctx context.Context) error { return workload.ReadLog(ctx, o.driver, o.recorder, host) }})
	}
	for peer := 1; peer <= o.driver.Peers; peer++ {
		samplers = append(samplers,
			o.statusSampler(peer),
			sampler{30 * time.Second, func(ctx context.Context) error { return workload.AuditWrites(ctx, o.driver, o.recorder, peer) }})
	}
	return append(samplers, o.resourceSamplers()...)
}

// Run repeats every observation until ctx ends. It skips those that fail, because accidents make them fail.
func (o *Observer) Run(ctx context.Context) {
	var group sync.WaitGroup
	for _, s := range o.allSamplers() {
		group.Go(func() { driver.Every(ctx, s.interval, func(ctx context.Context) { _ = s.sampleOnce(ctx) }) })
	}
	group.Wait()
}

// SampleAll takes every observation once. It must not be called while Run runs.
func (o *Observer) SampleAll(ctx context.Context) error { return sampleEach(ctx, o.allSamplers()) }

// SampleResources observes the hosts and the API once. It must not be called while Run runs.
func (o *Observer) SampleResources(ctx context.Context) error {
	return sampleEach(ctx, o.resourceSamplers())
}

func sampleEach(ctx context.Context, samplers []sampler) error {
	for _, s := range samplers {
		if err := s.sampleOnce(ctx); err != nil {
			return err
		}
	}
	return nil
}
