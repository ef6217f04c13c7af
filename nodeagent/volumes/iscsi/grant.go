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

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Cluster is whom a node asks before it mounts a disk that is one node's at a time: every node reaches the target, and
// two that have mounted one file system destroy it.
type Cluster struct {
	// Tell has the node's status say which volumes are in use, as InUse has them, and returns the Node.
	Tell func(context.Context) (*v1.Node, error)
	// Changed says that InUse has become shorter.
	Changed func()
}

const (
	grantFirst = 50 * time.Millisecond
	grantMost  = 2 * time.Second
	// grantPatience is how long one try waits; in between the pod is told for what.
	grantPatience = 20 * time.Second
)

// claim is what the volume's disk is called in a Node's status, where it is one node's at a time; "": it is not, or the
// pod itself names it. controllers/attachdetach says the same.
func claim(v *kind.Volume, d disk) v1.UniqueVolumeName {
	if v.PV == nil || len(v.PV.Spec.AccessModes) == 0 || slices.Contains(v.PV.Spec.AccessModes, v1.ReadWriteMany) || slices.Contains(v.PV.Spec.AccessModes, v1.ReadOnlyMany) {
		return ""
	}
	return v1.UniqueVolumeName(fmt.Sprintf("kubernetes.io/csi/iscsi.tripod.dev^%s:%d", d.IQN, d.LUN))
}

// acquire returns when this node may mount the disk. The disk is in volumesInUse first, and may be mounted only if it
// is in volumesAttached then: the controller reads volumesInUse before it gives the disk to another node. A disk that
// the node merely waits for is not in volumesInUse, because after a restore the controller takes that list for what
// the node may have mounted.
func (k *Kind) acquire(ctx context.Context, file string, n note, name v1.UniqueVolumeName) error {
	if n.Claim != name {
		if err := k.granted(ctx, name); err != nil {
			return err
		}
		n.Claim = name
		if err := write(file, n); err != nil {
			return err
		}
	}
	if err := k.granted(ctx, name); err != nil {
		return err
	}
	n.Granted = boot()
	return write(file, n)
}

// granted reports the volumes in use until the Node has the disk in volumesAttached.
func (k *Kind) granted(ctx context.Context, name v1.UniqueVolumeName) error {
	patience, cancel := context.WithTimeoutCause(ctx, grantPatience, errors.New("it may take longer"))
	defer cancel()
	for pause := grantFirst; ; pause = min(pause*3/2, grantMost) {
		node, err := k.Cluster.Tell(patience)
		if err == nil && slices.ContainsFunc(node.Status.VolumesAttached, func(a v1.AttachedVolume) bool { return a.Name == name }) {
			return nil
		}
		select {
		case <-patience.Done():
			return errors.Join(err, errors.New("the cluster has not given it to this node: another one may still have it mounted, which the pod's events say then"))
		case <-time.After(pause):
		}
	}
}

// InUse names the disks that this node has, or is about to have, of those that are one node's at a time.
func (k *Kind) InUse() []v1.UniqueVolumeName {
	var out []v1.UniqueVolumeName
	for _, f := range k.files("*") {
		if n, err := read(f); err == nil && n.Claim != "" {
			out = append(out, n.Claim)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// boot names this run of the kernel: after the next one, a disk may have been given to another node.
func boot() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}
