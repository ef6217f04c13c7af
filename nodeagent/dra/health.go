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

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	defaultReportTTL            = 30 * time.Second // used unless the driver sets a timeout
	maxHealthReportsPerInstance = 1 << 14          // per instance; bounds memory if a driver invents device names
)

// deviceID identifies a device within its driver.
type deviceID struct{ pool, name string }

// healthReport is the health of a device as its driver reported it.
type healthReport struct {
	health                v1.ResourceHealthStatus
	message               string
	receivedAt, expiresAt time.Time
}

// healthReports holds the unexpired reports. The map is immutable once shared.
type healthReports map[deviceID]healthReport

// merge returns a copy with the updates applied and expired reports removed.
func (old healthReports) merge(updates []*healthpb.DeviceHealth, now time.Time) healthReports {
	next := make(healthReports, len(old))
	for id, r := range old {
		if now.Before(r.expiresAt) {
			next[id] = r
		}
	}
	for _, s := range updates {
		id := deviceID{s.GetDevice().GetPoolName(), s.GetDevice().GetDeviceName()}
		if _, known := next[id]; !known && len(next) >= maxHealthReportsPerInstance {
			continue
		}
		r := healthReport{health: v1.ResourceHealthStatusUnknown, message: s.GetMessage(), receivedAt: now, expiresAt: now.Add(defaultReportTTL)}
		switch s.GetHealth() {
		case healthpb.HealthStatus_HEALTHY:
			r.health = v1.ResourceHealthStatusHealthy
		case healthpb.HealthStatus_UNHEALTHY:
			r.health = v1.ResourceHealthStatusUnhealthy
		}
		if seconds := s.GetHealthCheckTimeoutSeconds(); seconds > 0 {
			r.expiresAt = now.Add(time.Duration(min(seconds, 1<<31)) * time.Second)
		}
		if maxLen := v1.ResourceHealthMessageMaxLength; len(r.message) > maxLen { // the API would refuse the pod's whole status
			r.message = strings.ToValidUTF8(r.message[:maxLen-3], "") + "..."
		}
		next[id] = r
	}
	return next
}

// changedDevices returns the devices whose health or message differs in next.
func (old healthReports) changedDevices(next healthReports) []deviceID {
	var out []deviceID
	for id, r := range next {
		if prev := old[id]; prev.health != r.health || prev.message != r.message {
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

// watchHealth watches an instance's device health until ctx is done, if the instance supports it.
func (d *Drivers) watchHealth(ctx context.Context, in *driverInstance) {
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
		err := d.readHealthStream(ctx, in, client)
		d.setReports(in, nil)
		if status.Code(err) == codes.Unimplemented {
			return
		}
		d.cfg.Log.Debug("the device health stream of a DRA driver closed", "plugin", in.plugin.String(), "err", err)
		if !delay.Sleep(ctx, d.retryInterval) {
			return
		}
	}
}

// readHealthStream keeps an instance's reports up to date until its stream ends.
func (d *Drivers) readHealthStream(ctx context.Context, in *driverInstance, client healthpb.DRAResourceHealthClient) error {
	stream, err := client.NodeWatchResources(ctx, &healthpb.NodeWatchResourcesRequest{})
	if err != nil {
		return err
	}
	received, ended := make(chan []*healthpb.DeviceHealth), make(chan error)
	go func() {
		for {
			m, err := stream.Recv()
			if err != nil {
				ended <- err
				return
			}
			received <- m.GetDevices()
		}
	}()
	var current healthReports
	for {
		var stale <-chan time.Time
		if len(current) > 0 {
			first := slices.MinFunc(slices.Collect(maps.Values(current)), func(a, b healthReport) int { return a.expiresAt.Compare(b.expiresAt) })
			stale = time.After(time.Until(first.expiresAt))
		}
		var updates []*healthpb.DeviceHealth
		select {
		case err := <-ended:
			return err
		case updates = <-received:
		case <-stale:
		}
		current = current.merge(updates, time.Now())
		d.setReports(in, current)
	}
}

func (d *Drivers) setReports(in *driverInstance, next healthReports) {
	d.mu.Lock()
	old := in.reports
	in.reports = next
	d.mu.Unlock()
	if ids := old.changedDevices(next); len(ids) > 0 {
		d.onHealthChange(in.plugin.Name, ids)
	}
}

// deviceHealth returns the latest report for a device from any instance of its driver.
func (d *Drivers) deviceHealth(driver string, id deviceID) healthReport {
	d.mu.Lock()
	defer d.mu.Unlock()
	last := healthReport{health: v1.ResourceHealthStatusUnknown}
	for _, in := range d.instances {
		if r, ok := in.reports[id]; ok && in.plugin.Name == driver && r.receivedAt.After(last.receivedAt) {
			last = r
		}
	}
	return last
}

// onDeviceHealthChange calls Config.Changed for each pod that uses one of the devices.
func (c *Claims) onDeviceHealthChange(driver string, ids []deviceID) {
	if c.cfg.Changed == nil {
		return
	}
	pods := map[types.UID]bool{}
	for _, r := range c.allRecords() {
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

// Health returns a container's allocatedResourcesStatus: one entry for each of its resources.claims that has devices,
// in a stable order.
func (c *Claims) Health(pod *v1.Pod, container string) []v1.ResourceStatus {
	var out []v1.ResourceStatus
	for _, u := range containerClaims(pod, container) {
		r := c.recordForClaim(u.claim)
		if u.specName == "" || !r.preparedFor(pod.UID, c.cfg.Boot) {
			continue
		}
		s := v1.ResourceStatus{Name: v1.ResourceName(strings.TrimSuffix("claim:"+u.specName+"/"+u.request, "/"))}
		for driver, d := range r.devicesForRequest(u.request) {
			id := v1.ResourceID(driver + "/" + d.Pool + "/" + d.Name)
			if len(d.CDI) > 0 {
				id = v1.ResourceID(d.CDI[0])
			}
			last := c.Drivers.deviceHealth(driver, deviceID{d.Pool, d.Name})
			h := v1.ResourceHealth{ResourceID: id, Health: last.health}
			if last.message != "" {
				h.Message = &last.message
			}
			// The API requires unique IDs. If devices share an ID, an unhealthy one takes precedence.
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
