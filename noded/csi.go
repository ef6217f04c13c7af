package noded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/nodeagent/tokens"
	csivolumes "github.com/tripod-cluster/tripod/nodeagent/volumes/csi"
)

// driversRoot is where published drivers look for the node's agent, wherever its own state is.
const driversRoot = "/var/lib/kubelet"

// KubeletPods is where add-ons look for the volumes of pods, wherever noded's own state is.
const KubeletPods = driversRoot + "/pods"

// csiDrivers serves the volumes of CSI drivers.
type csiDrivers struct {
	root    string
	log     *slog.Logger
	plugins *plugins.Registry
	drivers *csi.Drivers
	volumes *csivolumes.Volumes
	objects informers.SharedInformerFactory // CSIDrivers
	agent   *nodeagent.Agent                // set before run
}

// newCSIDrivers makes it for the node's name. Drivers look below root, of which nothing is needed yet. now is the
// cluster's time.
func newCSIDrivers(root, node string, api kubernetes.Interface, now func() time.Time, log *slog.Logger) (*csiDrivers, error) {
	c := &csiDrivers{root: root, log: log, drivers: csi.New(node, api, log), objects: informers.NewSharedInformerFactory(api, 0)}
	c.objects.Storage().V1().CSIDrivers().Informer()
	c.plugins = plugins.New(filepath.Join(root, "plugins_registry"), map[string]plugins.Handler{registration.CSIPlugin: c.drivers}, log)
	accounts := tokens.New(api)
	accounts.Now = now
	c.volumes = csivolumes.New(csivolumes.Config{
		Root: root, Node: node, Client: api, Drivers: c.drivers, Describe: c.describe, Log: log,
		Tell:    func(ctx context.Context) (*v1.Node, error) { return c.agent.TellVolumes(ctx) },
		Changed: func() { c.agent.VolumesChanged() },
		Token: func(ctx context.Context, pod *v1.Pod, audience string, seconds *int64) (authenticationv1.TokenRequestStatus, error) {
			return accounts.Get(ctx, pod, audience, ptr.Deref(seconds, 0))
		},
	})
	return c, nil
}

// csiLeftovers takes down what is mounted of CSI drivers, of which none runs any more.
func csiLeftovers(log *slog.Logger) *csivolumes.Volumes {
	return csivolumes.New(csivolumes.Config{Root: driversRoot, Log: log})
}

// describe returns what the cluster knows of a driver, nil where that is nothing.
func (c *csiDrivers) describe(ctx context.Context, driver string) (*storagev1.CSIDriver, error) {
	all := c.objects.Storage().V1().CSIDrivers()
	if driver == disks.Driver && !all.Informer().HasSynced() { // this host's own volumes wait for no peer
		return &storagev1.CSIDriver{Spec: storagev1.CSIDriverSpec{AttachRequired: ptr.To(false), FSGroupPolicy: ptr.To(storagev1.FileFSGroupPolicy),
			VolumeLifecycleModes: []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent}}}, nil
	}
	if !cache.WaitForCacheSync(ctx.Done(), all.Informer().HasSynced) {
		return nil, errors.New("not known yet: the API has not been reached")
	}
	d, err := all.Lister().Get(driver)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return d, err
}

// countEvery is how often a driver is to say how many volumes fit on this node; 0: once.
func (c *csiDrivers) countEvery(driver string) time.Duration {
	d, err := c.objects.Storage().V1().CSIDrivers().Lister().Get(driver)
	if err != nil || d.Spec.NodeAllocatableUpdatePeriodSeconds == nil {
		return 0
	}
	return time.Duration(*d.Spec.NodeAllocatableUpdatePeriodSeconds) * time.Second
}

// makeDirs makes the directories that drivers' pods mount.
func (c *csiDrivers) makeDirs() error {
	for _, dir := range []string{"plugins_registry", "plugins", "pods"} {
		if err := os.MkdirAll(filepath.Join(c.root, dir), 0o750); err != nil {
			return fmt.Errorf("directories of CSI drivers: %w", err)
		}
	}
	return nil
}

// run serves until ctx ends.
func (c *csiDrivers) run(ctx context.Context) {
	c.objects.Start(ctx.Done())
	defer c.objects.Shutdown()
	if untilDone(ctx, c.log, c.makeDirs) != nil {
		return
	}
	var wg sync.WaitGroup
	count := func(ctx context.Context) { c.drivers.Count(ctx, c.countEvery) }
	for _, part := range []func(context.Context){c.drivers.Run, c.plugins.Run, c.volumes.Run, count} {
		wg.Go(func() { part(ctx) })
	}
	wg.Wait()
}

// untilDone calls f until it succeeds or ctx ends. It is for what only volumes of CSI drivers need: where another node
// agent was, its directory may be a link that leads nowhere any more, or read-only, and all other pods go on.
func untilDone(ctx context.Context, log *slog.Logger, f func() error) error {
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		err := f()
		if err == nil {
			return nil
		}
		log.Warn("no volumes on demand and of CSI drivers on this node, will try again", "err", err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
	}
}
