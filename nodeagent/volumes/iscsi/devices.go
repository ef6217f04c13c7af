package iscsi

import (
	"cmp"
	"path/filepath"
	"strconv"

	"k8s.io/apimachinery/pkg/types"
)

// BlockDevices implements kind.BlockDeviceLister.
func (k *Kind) BlockDevices(uid types.UID) (devices []string, _ error) {
	checkpoints, readErr := k.readCheckpoints(uid)
	for _, n := range checkpoints {
		sessions, err := k.initiator.sessionsForTarget(n.Disk.IQN)
		if err != nil {
			return nil, err
		}
		for _, path := range k.initiator.lunPaths(sessions, strconv.Itoa(int(n.Disk.LUN))) {
			devices = append(devices, filepath.Join(k.initiator.devDir, cmp.Or(k.initiator.multipathDevice(path), filepath.Base(path))))
		}
	}
	return devices, readErr
}
