package noded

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

	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/deviceplugins"
	"github.com/tripod-cluster/tripod/nodeagent/hardware"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
	"github.com/tripod-cluster/tripod/nodeagent/podresources"
)

// Below driversRoot.
const (
	devicePluginsDir = "device-plugins"
	podResourcesDir  = "pod-resources"
)

// devices gives containers devices of device plugins, and CPUs and memory of their own.
type devices struct {
	*hardware.Part
	plugins *deviceplugins.Plugins
	told    podresources.Config
	log     *slog.Logger
}

// placer is this host under the configuration's policies. Without any it needs nothing of sysfs.
func placer(c config.Config) (*placement.Host, error) {
	policy, _ := c.Placement() // checked when the file was read
	top, err := placement.Read(os.DirFS("/sys"))
	if err != nil && policy.Used() {
		return nil, err
	}
	return placement.New(top, policy)
}

// placeable says why a noded could not start on this host with the configuration's policies.
func placeable(c config.Config) error {
	_, err := placer(c)
	return err
}

// openDevices makes it, before the agent. claimed tells what containers have by resource claims, and may be nil.
func (d *daemon) openDevices(claimed func(*v1.Pod, string) []*podresourcesv1.DynamicResource) (*devices, error) {
	host, err := placer(d.cfg)
	if err != nil {
		return nil, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return nil, fmt.Errorf("devices: %w", err)
	}
	v := &devices{log: d.log}
	v.plugins = deviceplugins.New(deviceplugins.Config{Dir: filepath.Join(driversRoot, devicePluginsDir), StateFile: filepath.Join(d.cfg.StateDir, "device-plugins.json"), Log: d.log,
		Changed: func() {
			d.agent.OfferChanged()
			v.DevicesChanged()
		}})
	d.csi.plugins.Handle(registration.DevicePlugin, v.plugins)
	active := func() []*v1.Pod { return d.agent.ActivePods() }
	v.Part = hardware.New(hardware.Config{Dir: filepath.Join(d.cfg.StateDir, "pods"), Boot: strings.TrimSpace(string(boot)), Host: host, Plugins: v.plugins, Log: d.log, Pods: active,
		Wake: func(uid types.UID) { d.agent.PodChanged(uid) },
		Warn: func(pod *v1.Pod, reason, message string) { d.agent.Warn(pod, reason, message) }})
	v.told = podresources.Config{Socket: filepath.Join(driversRoot, podResourcesDir, "kubelet.sock"), Pods: active, Granted: v.Granted, Allocatable: v.Allocatable, DynamicResources: claimed}
	return v, nil
}

// run serves until ctx ends.
func (v *devices) run(ctx context.Context) {
	defer v.plugins.Close()
	var wg sync.WaitGroup
	wg.Go(func() { v.serve(ctx, "device plugins cannot register", v.plugins.Serve) })
	v.serve(ctx, "the pod resources API is not served", func(ctx context.Context) error { return podresources.Serve(ctx, v.told) })
	wg.Wait()
}

// serve tries again and again: where another node agent was, its directory may lead nowhere, and pods without devices go on.
func (v *devices) serve(ctx context.Context, without string, f func(context.Context) error) {
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		if err := f(ctx); ctx.Err() == nil {
			v.log.Warn(without+", will try again", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// ResetDevices removes the sockets of device plugins and of the pod resources API, and their directories unless plugins left
// more there. What pods were granted goes with their volumes.
func ResetDevices() error { return resetDevices(driversRoot) }

func resetDevices(root string) error {
	var errs []error
	for _, name := range []string{devicePluginsDir, podResourcesDir} {
		dir := filepath.Join(root, name)
		errs = append(errs, deviceplugins.RemoveSockets(dir))
		_ = syscall.Rmdir(dir) // what is not empty, a link or a mount is somebody else's
	}
	return errors.Join(errs...)
}
