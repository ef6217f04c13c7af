package daemon

import (
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	backupnode "github.com/tripod-cluster/tripod/features/backup/node"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

func (d *daemon) backupFeature() feature.Feature {
	return backupnode.New(backupnode.Config{
		Node: d.node, Drivers: map[string]sitebackup.VolumeDriver{disks.Driver: d.storage.capture, cephapi.Driver: d.ceph.BackupDriver()},
		PeerTransport: d.certs.BulkTransport, Pods: d.agent.Pods().AllPods, Runtime: d.agent.Pods().Runtime(), Warn: d.agent.Warn,
		PodCgroup: func(uid types.UID) (string, error) {
			manager, err := cgroups.New(d.agent.CgroupDriver())
			if err != nil {
				return "", err
			}
			return manager.Tree().FindPod(uid), nil
		},
	}).Feature()
}
