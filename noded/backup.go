package noded

import (
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/noded/internal/feature"
	nodebackup "github.com/tripod-cluster/tripod/noded/internal/sitebackup"
)

func (d *daemon) backupFeature() feature.Feature {
	return nodebackup.New(nodebackup.Config{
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
