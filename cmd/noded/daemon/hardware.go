package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
	podresourcesv1 "k8s.io/kubelet/pkg/apis/podresources/v1"

	"github.com/tripod-cluster/tripod/features/ceph/node/daemons"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/deviceplugins"
	"github.com/tripod-cluster/tripod/nodeagent/hardware"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
	"github.com/tripod-cluster/tripod/nodeagent/podresources"
)

// These paths are under kubeletRoot.
const (
	devicePluginsDir    = "device-plugins"
	podResourcesDir     = "pod-resources"
	cpuManagerStateFile = "cpu_manager_state"
)

// deviceManager allocates device plugin devices, exclusive CPUs and NUMA memory to containers.
type deviceManager struct {
	*hardware.Part
	plugins      *deviceplugins.Plugins
	podResources podresources.Config
	log          *slog.Logger
}

// newPlacement combines the host's topology with the CPU, memory and topology manager policies. If no policy is
// enabled, it ignores sysfs errors.
func newPlacement(c config.Config) (*placement.Host, error) {
	policy, _ := c.Placement() // checked when the file was read
	policy.ReservedBytes += daemons.ReservedMemory()
	topology, err := placement.Read(os.DirFS("/sys"))
	if err != nil && policy.Used() {
		return nil, err
	}
	return placement.New(topology, policy)
}

// checkResourceManagerPolicies returns an error if the configured policies would prevent noded from starting on this host.
func checkResourceManagerPolicies(c config.Config) error {
	_, err := newPlacement(c)
	return err
}

// initDeviceManager creates the device manager, and must be called before the agent is created. claimed returns a container's
// DRA resources and may be nil.
func (d *daemon) initDeviceManager(claimed func(*v1.Pod, string) []*podresourcesv1.DynamicResource) (*deviceManager, error) {
	host, err := newPlacement(d.node.Config())
	if err != nil {
		return nil, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return nil, fmt.Errorf("devices: %w", err)
	}
	v := &deviceManager{log: d.node.Log}
	v.plugins = deviceplugins.New(deviceplugins.Config{Dir: filepath.Join(kubeletRoot, devicePluginsDir), StateFile: filepath.Join(d.node.Config().StateDir, "device-plugins.json"), Log: d.node.Log,
		Changed: func() {
			d.agent.OfferChanged()
			v.DevicesChanged()
		}})
	d.csi.plugins.Handle(registration.DevicePlugin, v.plugins)
	active := func() []*v1.Pod { return d.agent.ActivePods() }
	v.Part = hardware.New(hardware.Config{Dir: filepath.Join(d.node.Config().StateDir, "pods"), Boot: strings.TrimSpace(string(boot)), Host: host, Plugins: v.plugins, Log: d.node.Log, Pods: active,
		CPUManagerState: filepath.Join(kubeletRoot, cpuManagerStateFile),
		Wake:            func(uid types.UID) { d.agent.PodChanged(uid) },
		Warn:            func(pod *v1.Pod, reason, message string) { d.agent.Warn(pod, reason, message) }})
	v.podResources = podresources.Config{Socket: filepath.Join(kubeletRoot, podResourcesDir, "kubelet.sock"), Pods: active, Granted: v.Granted, Allocatable: v.Allocatable, DynamicResources: claimed}
	return v, nil
}

// run serves device plugin registration and the pod resources API until ctx is cancelled.
func (v *deviceManager) run(ctx context.Context) {
	defer v.plugins.Close()
	var wg sync.WaitGroup
	wg.Go(func() { v.runWithRestart(ctx, "device plugins cannot register", v.plugins.Serve) })
	v.runWithRestart(ctx, "cannot serve the pod resources API", func(ctx context.Context) error { return podresources.Serve(ctx, v.podResources) })
	wg.Wait()
}

// runWithRestart runs f and restarts it with backoff. A former kubelet may have left its directory as a dangling symlink, and
// that must not stop pods that use no devices.
func (v *deviceManager) runWithRestart(ctx context.Context, failureMessage string, f func(context.Context) error) {
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		if err := f(ctx); ctx.Err() == nil {
			v.log.Warn(failureMessage+"; retrying", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// ResetDevices removes the sockets of device plugins and of the pod resources API, and their directories if they are
// empty then. It also removes the CPU manager's state file. The allocations of pods are removed
// together with their volumes.
func ResetDevices() error { return resetDevices(kubeletRoot) }

func resetDevices(root string) error {
	errs := []error{hardware.RemoveCPUManagerState(filepath.Join(root, cpuManagerStateFile))}
	for _, name := range []string{devicePluginsDir, podResourcesDir} {
		dir := filepath.Join(root, name)
		errs = append(errs, deviceplugins.RemoveSockets(dir))
		_ = syscall.Rmdir(dir) // a non-empty directory, symlink or mount point is not noded's to remove
	}
	return errors.Join(errs...)
}
