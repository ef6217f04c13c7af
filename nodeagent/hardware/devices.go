package hardware

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

// Container prepares a container's devices and returns the settings that their plugins specified.
func (p *Part) Container(ctx context.Context, pod *v1.Pod, c *v1.Container, _ func(string) (string, bool)) (parts.ContainerEdits, error) {
	// Since the pod was prepared, a plugin may have registered for a resource that had been patched into the Node.
	if slices.ContainsFunc(p.unallocatedRequests(pod, p.recordForPod(pod.UID), false, true), func(w placement.ContainerRequest) bool { return w.Container == c.Name && len(w.Devices) > 0 }) {
		if err := p.allocateMissingResources(ctx, pod, false, true); err != nil {
			return parts.ContainerEdits{}, err
		}
	}
	if err := p.reallocateAfterReboot(ctx, pod.UID); err != nil {
		return parts.ContainerEdits{}, err
	}
	r := p.recordForPod(pod.UID)
	var all api.ContainerAllocateResponse
	for _, a := range r.Answers {
		if a.Container != c.Name {
			continue
		}
		if err := p.callPreStartContainer(ctx, a, r.deviceIDs(a)); err != nil {
			return parts.ContainerEdits{}, err
		}
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(a.Response, &all); err != nil {
			return parts.ContainerEdits{}, fmt.Errorf("cannot decode the saved Allocate response of the device plugin of %s: %w: delete the pod", a.Resource, err)
		}
	}
	return containerEdits(&all), nil
}

// reallocateAfterReboot repeats Allocate for the devices that a pod had before a reboot. Their drivers may not be
// loaded until the plugin lists them, their device numbers may have changed, and files that Allocate left in /run for
// the pod's network are gone.
func (p *Part) reallocateAfterReboot(ctx context.Context, uid types.UID) error {
	r := p.recordForPod(uid)
	if !slices.ContainsFunc(r.Answers, func(a allocateResult) bool { return a.Boot != p.cfg.Boot }) {
		return nil
	}
	p.setWaitingForAllocation(uid, true) // set before checking, so that no change is missed
	r.Answers = slices.Clone(r.Answers)
	for i, a := range r.Answers {
		plugin, err := p.cfg.Plugins.Get(a.Resource)
		if err != nil {
			return retryableError(err)
		}
		for _, id := range r.deviceIDs(a) {
			if !slices.Contains(placement.DeviceIDs(plugin.Healthy), id) {
				return retryableError(fmt.Errorf("the device plugin of %s does not list the container's device %s as healthy: if it will not recover, delete the pod", a.Resource, id))
			}
		}
		if r.Answers[i], err = p.callAllocate(ctx, plugin, a.Container, a.Resource, r.deviceIDs(a)); err != nil {
			return retryableError(err)
		}
	}
	if err := p.saveRecord(uid, r); err != nil {
		return retryableError(err)
	}
	p.setWaitingForAllocation(uid, false)
	return nil
}

// callPreStartContainer returns nil if a container may start with its devices. A container can restart while the plugin is
// disconnected, unless the plugin requires PreStartContainer.
func (p *Part) callPreStartContainer(ctx context.Context, a allocateResult, ids []string) error {
	plugin, err := p.cfg.Plugins.Get(a.Resource)
	switch {
	case err == nil:
		return plugin.PreStart(ctx, ids)
	case a.PreStart:
		return err
	}
	return nil
}

// containerEdits converts an Allocate response. It removes duplicate container paths, because plugins repeat what
// several devices need.
func containerEdits(r *api.ContainerAllocateResponse) parts.ContainerEdits {
	out := parts.ContainerEdits{Annotations: r.Annotations}
	for _, name := range slices.Sorted(maps.Keys(r.Envs)) {
		out.Env = append(out.Env, &runtimeapi.KeyValue{Key: name, Value: []byte(r.Envs[name])})
	}
	for _, m := range r.Mounts {
		if !slices.ContainsFunc(out.Mounts, func(o *runtimeapi.Mount) bool { return o.ContainerPath == m.ContainerPath }) {
			out.Mounts = append(out.Mounts, &runtimeapi.Mount{ContainerPath: m.ContainerPath, HostPath: m.HostPath, Readonly: m.ReadOnly})
		}
	}
	for _, d := range r.Devices {
		if !slices.ContainsFunc(out.Devices, func(o *runtimeapi.Device) bool { return o.ContainerPath == d.ContainerPath }) {
			out.Devices = append(out.Devices, &runtimeapi.Device{ContainerPath: d.ContainerPath, HostPath: d.HostPath, Permissions: d.Permissions})
		}
	}
	for _, d := range r.CdiDevices {
		if !slices.Contains(out.CDI, d.Name) {
			out.CDI = append(out.CDI, d.Name)
		}
	}
	return out
}

// Health returns the health of a container's devices.
func (p *Part) Health(pod *v1.Pod, container string) []v1.ResourceStatus {
	devices := p.Granted(pod.UID, container).Devices
	var out []v1.ResourceStatus
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		s := v1.ResourceStatus{Name: v1.ResourceName(name)}
		for _, d := range devices[name] {
			s.Resources = append(s.Resources, v1.ResourceHealth{ResourceID: v1.ResourceID(d.ID), Health: p.cfg.Plugins.Health(name, d.ID)})
		}
		out = append(out, s)
	}
	return out
}
