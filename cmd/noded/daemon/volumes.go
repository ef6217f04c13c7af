package daemon

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/iscsi"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/nfs"
)

// networkVolumePlugins returns the NFS and iSCSI volume plugins. It also returns the iSCSI plugin separately, because the
// cluster attaches its disks. For cleanup, api is nil and the plugins must not use it.
func networkVolumePlugins(cfg config.Config, api kubernetes.Interface, log *slog.Logger) ([]kind.Kind, *iscsi.Kind) {
	pods := filepath.Join(cfg.StateDir, "pods")
	disks := iscsi.New(pods, func(ctx context.Context, namespace, name string) (map[string][]byte, error) {
		s, err := api.CoreV1().Secrets(namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return nil, err
		}
		return s.Data, nil
	})
	return []kind.Kind{nfs.New(pods, log), disks}, disks
}

// additionalVolumePlugins returns the volume plugins that are not built into the node agent, and a function that lists the
// attachable volumes in use.
func (d *daemon) additionalVolumePlugins(cfg config.Config) (kinds []kind.Kind, inUse func() ([]v1.UniqueVolumeName, error)) {
	kinds, disks := networkVolumePlugins(cfg, d.node.Kube, d.node.Log)
	disks.Cluster = iscsi.Cluster{
		Tell:    func(ctx context.Context) (*v1.Node, error) { return d.agent.ReportVolumesInUse(ctx) },
		Changed: func() { d.agent.VolumesChanged() },
	}
	return append(kinds, d.csi.volumes), func() ([]v1.UniqueVolumeName, error) {
		in, err := d.csi.volumes.InUse()
		luns, lunErr := disks.VolumesInUse()
		return append(in, luns...), errors.Join(err, lunErr)
	}
}

// VolumeKindsForCleanup returns the volume plugins needed to unmount pod volumes while noded is not running.
func VolumeKindsForCleanup(cfg config.Config, log *slog.Logger) []kind.Kind {
	kinds, _ := networkVolumePlugins(cfg, nil, log)
	return append(kinds, newCSICleanupPlugin(log))
}
