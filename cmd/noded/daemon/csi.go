package daemon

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

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/nodeagent/tokens"
	csivolumes "github.com/tripod-cluster/tripod/nodeagent/volumes/csi"
)

// kubeletRoot is where third-party drivers expect kubelet's directory, regardless of noded's stateDir.
const kubeletRoot = "/var/lib/kubelet"

// KubeletPods is where add-ons expect pod volumes, regardless of noded's stateDir.
const KubeletPods = kubeletRoot + "/pods"

// csiDrivers registers CSI drivers and mounts their volumes.
type csiDrivers struct {
	kubeletDir         string
	log                *slog.Logger
	plugins            *plugins.Registry
	drivers            *csi.Drivers
	volumes            *csivolumes.Volumes
	csiDriverInformers informers.SharedInformerFactory // CSIDrivers
	agent              *nodeagent.Agent                // set before run
}

// newCSIDrivers creates the CSI support for a node. Drivers register under root, which need not exist yet. now returns
// the cluster's time.
func newCSIDrivers(root, node string, api kubernetes.Interface, now func() time.Time, log *slog.Logger) (*csiDrivers, error) {
	c := &csiDrivers{kubeletDir: root, log: log, drivers: csi.New(node, api, log), csiDriverInformers: informers.NewSharedInformerFactory(api, 0)}
	c.csiDriverInformers.Storage().V1().CSIDrivers().Informer()
	c.plugins = plugins.New(filepath.Join(root, "plugins_registry"), map[string]plugins.Handler{registration.CSIPlugin: c.drivers}, log)
	accounts := tokens.New(api)
	accounts.Now = now
	c.volumes = csivolumes.New(csivolumes.Config{
		Root: root, Node: node, Client: api, Drivers: c.drivers, Describe: c.getCSIDriver, Log: log,
		Tell:    func(ctx context.Context) (*v1.Node, error) { return c.agent.ReportVolumesInUse(ctx) },
		Changed: func() { c.agent.VolumesChanged() },
		Token: func(ctx context.Context, pod *v1.Pod, audience string, seconds *int64) (authenticationv1.TokenRequestStatus, error) {
			return accounts.Get(ctx, pod, audience, ptr.Deref(seconds, 0))
		},
	})
	return c, nil
}

// newCSICleanupPlugin returns a volume plugin that unmounts CSI volumes whose drivers are no longer running.
func newCSICleanupPlugin(log *slog.Logger) *csivolumes.Volumes {
	return csivolumes.New(csivolumes.Config{Root: kubeletRoot, Log: log})
}

// getCSIDriver returns a driver's CSIDriver object, or nil if there is none.
func (c *csiDrivers) getCSIDriver(ctx context.Context, driver string) (*storagev1.CSIDriver, error) {
	all := c.csiDriverInformers.Storage().V1().CSIDrivers()
	if driver == disks.Driver && !all.Informer().HasSynced() { // local volumes must work while the API is unreachable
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

// allocatableUpdatePeriod returns how often to query a driver's volume limit for this node. Zero means only once.
func (c *csiDrivers) allocatableUpdatePeriod(driver string) time.Duration {
	d, err := c.csiDriverInformers.Storage().V1().CSIDrivers().Lister().Get(driver)
	if err != nil || d.Spec.NodeAllocatableUpdatePeriodSeconds == nil {
		return 0
	}
	return time.Duration(*d.Spec.NodeAllocatableUpdatePeriodSeconds) * time.Second
}

// makeDirs makes the directories that drivers' pods mount.
func (c *csiDrivers) makeDirs() error {
	for _, dir := range []string{"plugins_registry", "plugins", "pods"} {
		if err := os.MkdirAll(filepath.Join(c.kubeletDir, dir), 0o750); err != nil {
			return fmt.Errorf("directories of CSI drivers: %w", err)
		}
	}
	return nil
}

// run handles driver registrations and volumes until ctx is cancelled.
func (c *csiDrivers) run(ctx context.Context) {
	c.csiDriverInformers.Start(ctx.Done())
	defer c.csiDriverInformers.Shutdown()
	if retryCSISetup(ctx, c.log, c.makeDirs) != nil {
		return
	}
	var wg sync.WaitGroup
	count := func(ctx context.Context) { c.drivers.PollVolumeLimits(ctx, c.allocatableUpdatePeriod) }
	for _, part := range []func(context.Context){c.drivers.Run, c.plugins.Run, c.volumes.Run, count} {
		wg.Go(func() { part(ctx) })
	}
	wg.Wait()
}

// retryCSISetup calls f until it succeeds or ctx is cancelled. A former kubelet may have left its directory read-only
// or as a dangling symlink, and that must not stop pods that use no CSI volumes.
func retryCSISetup(ctx context.Context, log *slog.Logger, f func() error) error {
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		err := f()
		if err == nil {
			return nil
		}
		log.Warn("cannot set up local PersistentVolumes and CSI drivers on this node; retrying", "err", err)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
	}
}
