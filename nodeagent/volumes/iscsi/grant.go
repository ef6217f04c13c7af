package iscsi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Cluster lets the node obtain the control plane's permission before it mounts a single-node volume. Every node can
// reach the target, and mounting a file system on two nodes destroys it.
type Cluster struct {
	// Tell writes the result of InUse to the Node's status.volumesInUse and returns the updated Node.
	Tell func(context.Context) (*v1.Node, error)
	// Changed is called when a volume is removed from InUse.
	Changed func()
}

// controllerAttachTimeout is how long one attempt waits. Between attempts the pod gets an event with the reason.
const controllerAttachTimeout = 20 * time.Second

// uniqueVolumeName returns the name of a single-node volume in a Node's status. It returns "" for multi-node and inline
// volumes. It must match controllers/attachdetach.
func uniqueVolumeName(v *kind.Volume, d disk) v1.UniqueVolumeName {
	if v.PV == nil || len(v.PV.Spec.AccessModes) == 0 || slices.Contains(v.PV.Spec.AccessModes, v1.ReadWriteMany) || slices.Contains(v.PV.Spec.AccessModes, v1.ReadOnlyMany) {
		return ""
	}
	return v1.UniqueVolumeName(fmt.Sprintf("kubernetes.io/csi/iscsi.tripod.dev^%s:%d", d.IQN, d.LUN))
}

// acquireMountPermission waits until this node may mount the disk. The node adds the disk to volumesInUse first, and mounts it only if
// it is then still in volumesAttached, because the controller reads volumesInUse before it reassigns a disk. A disk
// that the node is merely waiting for is not in volumesInUse, because after a restore the controller assumes that
// everything in that list may be mounted.
func (k *Kind) acquireMountPermission(ctx context.Context, file string, n checkpoint, name v1.UniqueVolumeName) error {
	if n.Claim != name {
		if err := k.waitForControllerAttach(ctx, name); err != nil {
			return err
		}
		n.Claim = name
		if err := writeCheckpoint(file, n); err != nil {
			return err
		}
	}
	if err := k.waitForControllerAttach(ctx, name); err != nil {
		return err
	}
	n.Granted = bootID()
	return writeCheckpoint(file, n)
}

// waitForControllerAttach repeatedly reports the volumes in use until the Node lists the disk in volumesAttached.
func (k *Kind) waitForControllerAttach(ctx context.Context, name v1.UniqueVolumeName) error {
	waitCtx, cancel := context.WithTimeoutCause(ctx, controllerAttachTimeout, errors.New("timed out waiting for the attachment"))
	defer cancel()
	for began := time.Now(); ; {
		node, err := k.Cluster.Tell(waitCtx)
		if err == nil && slices.ContainsFunc(node.Status.VolumesAttached, func(a v1.AttachedVolume) bool { return a.Name == name }) {
			return nil
		}
		if !delay.Sleep(waitCtx, kind.AttachPollInterval(time.Since(began))) {
			return errors.Join(err, errors.New("the volume is not attached to this node yet: another node may still have it mounted; see the pod's events"))
		}
	}
}

// InUse is like VolumesInUse, but omits the volumes whose checkpoints cannot be read.
func (k *Kind) InUse() []v1.UniqueVolumeName {
	names, _ := k.VolumesInUse()
	return names
}

// VolumesInUse returns the single-node volumes that this node has mounted or is about to mount. With an error, the list may
// be incomplete and must not be reported, because the controller would give the missing volumes to another node.
func (k *Kind) VolumesInUse() (names []v1.UniqueVolumeName, _ error) {
	checkpoints, err := k.readCheckpoints("*")
	for _, n := range checkpoints {
		if n.Claim != "" {
			names = append(names, n.Claim)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// bootID returns the kernel's ID of the current boot. After a reboot, a disk may have been reassigned to another node.
func bootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}
