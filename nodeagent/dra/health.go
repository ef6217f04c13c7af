package dra

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	healthpb "k8s.io/kubelet/pkg/apis/dra-health/v1"
	healthalpha "k8s.io/kubelet/pkg/apis/dra-health/v1alpha1"
)

const (
	reportLasts = 30 * time.Second // unless the driver says how long
	mostReports = 1 << 14          // of an instance: one that makes names up must not fill the memory
)

// deviceID names a device among those of its driver.
type deviceID struct{ pool, name string }

// report is what a driver said of a device's health.
type report struct {
	health    v1.ResourceHealthStatus
	message   string
	at, until time.Time
}

// reports are those that count. A map that others can see is not changed.
type reports map[deviceID]report

// with returns the reports that count now that a driver has said more.
func (old reports) with(said []*healthpb.DeviceHealth, now time.Time) reports {
	next := make(reports, len(old))
	for id, r := range old {
		if now.Before(r.until) {
			next[id] = r
		}
	}
	for _, s := range said {
		id := deviceID{s.GetDevice().GetPoolName(), s.GetDevice().GetDeviceName()}
		if _, known := next[id]; !known && len(next) >= mostReports {
			continue
		}
		r := report{health: v1.ResourceHealthStatusUnknown, message: s.GetMessage(), at: now, until: now.Add(reportLasts)}
		switch s.GetHealth() {
		case healthpb.HealthStatus_HEALTHY:
			r.health = v1.ResourceHealthStatusHealthy
		case healthpb.HealthStatus_UNHEALTHY:
			r.health = v1.ResourceHealthStatusUnhealthy
		}
		if seconds := s.GetHealthCheckTimeoutSeconds(); seconds > 0 {
			r.until = now.Add(time.Duration(min(seconds, 1<<31)) * time.Second)
		}
		if most := v1.ResourceHealthMessageMaxLength; len(r.message) > most { // the API would refuse the pod's whole status
			r.message = strings.ToValidUTF8(r.message[:most-3], "") + "..."
		}
		next[id] = r
	}
	return next
}

// differing returns the devices of which next says something else.
func (old reports) differing(next reports) []deviceID {
	var out []deviceID
	for id, r := range next {
		if was := old[id]; was.health != r.health || was.message != r.message {
			out = append(out, id)
		}
	}
	for id := range old {
		if _, still := next[id]; !still {
			out = append(out, id)
		}
	}
	return out
}

// hearHealth listens to what an instance says of its devices, if it offers that, until ctx ends.
func (d *Drivers) hearHealth(ctx context.Context, in *instance) {
	var client healthpb.DRAResourceHealthClient
	switch {
	case slices.Contains(in.plugin.Versions, healthpb.DRAResourceHealthService):
		client = healthpb.NewDRAResourceHealthClient(in.conn)
	case slices.Contains(in.plugin.Versions, healthalpha.DRAResourceHealthService):
		client = healthpb.V1Alpha1ClientWrapper{Client: healthalpha.NewDRAResourceHealthClient(in.conn)}
	default:
		return
	}
	for {
		err := d.hearStream(ctx, in, client)
		d.setReports(in, nil)
		if status.Code(err) == codes.Unimplemented {
			return
		}
		d.cfg.Log.Debug("a DRA driver tells no more of its devices' health", "plugin", in.plugin.String(), "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(d.again):
		}
	}
}

// hearStream keeps an instance's reports up to date until its stream ends.
func (d *Drivers) hearStream(ctx context.Context, in *instance, client healthpb.DRAResourceHealthClient) error {
	stream, err := client.NodeWatchResources(ctx, &healthpb.NodeWatchResourcesRequest{})
	if err != nil {
		return err
	}
	heard, ended := make(chan []*healthpb.DeviceHealth), make(chan error)
	go func() {
		for {
			m, err := stream.Recv()
			if err != nil {
				ended <- err
				return
			}
			heard <- m.GetDevices()
		}
	}()
	var have reports
	for {
		var stale <-chan time.Time
		if len(have) > 0 {
			first := slices.MinFunc(slices.Collect(maps.Values(have)), func(a, b report) int { return a.until.Compare(b.until) })
			stale = time.After(time.Until(first.until))
		}
		var said []*healthpb.DeviceHealth
		select {
		case err := <-ended:
			return err
		case said = <-heard:
		case <-stale:
		}
		have = have.with(said, time.Now())
		d.setReports(in, have)
	}
}

func (d *Drivers) setReports(in *instance, next reports) {
	d.mu.Lock()
	old := in.reports
	in.reports = next
	d.mu.Unlock()
	if ids := old.differing(next); len(ids) > 0 {
		d.changed(in.plugin.Name, ids)
	}
}

// health returns the last word on a device, of any instance of its driver.
func (d *Drivers) health(driver string, id deviceID) report {
	d.mu.Lock()
	defer d.mu.Unlock()
	last := report{health: v1.ResourceHealthStatusUnknown}
	for _, in := range d.instances {
		if r, ok := in.reports[id]; ok && in.plugin.Name == driver && r.at.After(last.at) {
			last = r
		}
	}
	return last
}

// healthChanged tells of each pod that has one of these devices.
func (c *Claims) healthChanged(driver string, ids []deviceID) {
	if c.cfg.Changed == nil {
		return
	}
	pods := map[types.UID]bool{}
	for _, r := range c.all() {
		if slices.ContainsFunc(r.Drivers[driver].Devices, func(d device) bool { return slices.Contains(ids, deviceID{d.Pool, d.Name}) }) {
			for _, pod := range r.Pods {
				pods[pod] = true
			}
		}
	}
	for pod := range pods {
		c.cfg.Changed(pod)
	}
}

// Health returns how a container's devices are, for allocatedResourcesStatus in its status:
// an entry for each of its resources.claims that has devices, always in the same order.
func (c *Claims) Health(pod *v1.Pod, container string) []v1.ResourceStatus {
	var out []v1.ResourceStatus
	for _, u := range usesOf(pod, container) {
		r := c.get(u.claim)
		if u.as == "" || !r.serves(pod.UID, c.cfg.Boot) {
			continue
		}
		s := v1.ResourceStatus{Name: v1.ResourceName(strings.TrimSuffix("claim:"+u.as+"/"+u.request, "/"))}
		for driver, d := range r.devices(u.request) {
			id := v1.ResourceID(driver + "/" + d.Pool + "/" + d.Name)
			if len(d.CDI) > 0 {
				id = v1.ResourceID(d.CDI[0])
			}
			last := c.Drivers.health(driver, deviceID{d.Pool, d.Name})
			h := v1.ResourceHealth{ResourceID: id, Health: last.health}
			if last.message != "" {
				h.Message = &last.message
			}
			// The API takes an ID once. Of devices that share one, an unhealthy one counts.
			switch i := slices.IndexFunc(s.Resources, func(o v1.ResourceHealth) bool { return o.ResourceID == id }); {
			case i < 0:
				s.Resources = append(s.Resources, h)
			case h.Health == v1.ResourceHealthStatusUnhealthy:
				s.Resources[i] = h
			}
		}
		if len(s.Resources) > 0 {
			out = append(out, s)
		}
	}
	return out
}
