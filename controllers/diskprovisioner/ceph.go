package diskprovisioner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

const cephLocation = disks.CephLocation

// Ceph manages the volumes on Ceph. Its methods are like those of Nodes.
type Ceph interface {
	disks.Trash
	Volumes(context.Context) ([]disks.VolumeInfo, error)
	Call(ctx context.Context, method string, request, response proto.Message) error
}

// WithCeph returns a client that also reaches the volumes on Ceph. ceph may be nil.
func WithCeph(nodes Nodes, ceph Ceph) Nodes { return nodesAndCeph{nodes, ceph} }

type nodesAndCeph struct {
	Nodes
	ceph Ceph
}

var errNoCeph = status.Error(codes.Unimplemented, "this control plane does not manage volumes on Ceph")

func (n nodesAndCeph) Volumes(ctx context.Context, location string) ([]disks.VolumeInfo, error) {
	switch {
	case location != cephLocation:
		return n.Nodes.Volumes(ctx, location)
	case n.ceph == nil:
		return nil, errNoCeph
	}
	return n.ceph.Volumes(ctx)
}

func (n nodesAndCeph) Call(ctx context.Context, location, method string, request, response proto.Message) error {
	switch {
	case location != cephLocation:
		return n.Nodes.Call(ctx, location, method, request, response)
	case n.ceph == nil:
		return errNoCeph
	}
	return n.ceph.Call(ctx, method, request, response)
}

func (n nodesAndCeph) Trash(location string) disks.Trash {
	switch {
	case location != cephLocation:
		return n.Nodes.Trash(location)
	case n.ceph == nil:
		return missingCephTrash{}
	}
	return n.ceph
}

type missingCephTrash struct{}

func (missingCephTrash) Trashed(context.Context) ([]disks.TrashedVolume, error) {
	return nil, errNoCeph
}
func (missingCephTrash) MoveToTrash(context.Context, string, disks.Binding) error { return errNoCeph }
func (missingCephTrash) Undelete(context.Context, string) error                   { return errNoCeph }
func (missingCephTrash) Erase(context.Context, string) error                      { return errNoCeph }

func isOwnDriver(driver string) bool { return driver == disks.Driver || driver == cephapi.Driver }

// isOwnVolume reports whether this controller manages a PV.
func isOwnVolume(v *corev1.PersistentVolume) bool {
	return v.Spec.CSI != nil && isOwnDriver(v.Spec.CSI.Driver)
}

func isCephClass(class *storagev1.StorageClass) bool {
	return class != nil && class.Provisioner == cephapi.Driver
}

// driverAt returns the driver of the volumes on a node or at cephLocation.
func driverAt(location string) string {
	if location == cephLocation {
		return cephapi.Driver
	}
	return disks.Driver
}

// describeLocation returns "node NAME" or "Ceph".
func describeLocation(location string) string {
	if location == cephLocation {
		return location
	}
	return "node " + location
}

// nodeAt returns the Node of a location. For Ceph, that is a Node that is always ready, because only a call shows its state.
func (c *controller) nodeAt(location string) (*corev1.Node, error) {
	if location != cephLocation {
		return c.nodes.Get(location)
	}
	ready := corev1.NodeCondition{Type: corev1.NodeReady, Status: corev1.ConditionTrue}
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: location}, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{ready}}}, nil
}

// affinityFor selects the nodes that can use a volume.
func affinityFor(location string) corev1.NodeSelectorRequirement {
	if location == cephLocation {
		return corev1.NodeSelectorRequirement{Key: cephapi.ClientLabel, Operator: corev1.NodeSelectorOpIn, Values: []string{"true"}}
	}
	return corev1.NodeSelectorRequirement{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{location}}
}

// unsupportedAccessMode returns why a class's volumes cannot have a PVC's access modes, or "".
func unsupportedAccessMode(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) string {
	i := slices.IndexFunc(claim.Spec.AccessModes, func(m corev1.PersistentVolumeAccessMode) bool {
		return m != corev1.ReadWriteOnce && m != corev1.ReadWriteOncePod
	})
	switch {
	case i < 0, isCephClass(class) && poolNameForClass(class) == cephapi.Shared:
		return ""
	case isCephClass(class):
		return fmt.Sprintf("%s is not possible: only one node at a time can use a replicated volume. Request ReadWriteOnce, or use the StorageClass shared", claim.Spec.AccessModes[i])
	}
	return fmt.Sprintf("%s is not possible: the volume is on the disk of one host, and other hosts cannot reach it. Request ReadWriteOnce, or use a StorageClass with shared storage, such as NFS", claim.Spec.AccessModes[i])
}

// decideCephStep is the end of decideProvisionStep for a volume that needs no node.
func decideCephStep(a claimState) provisionStep {
	if waitsForConsumer(a.class) && a.claim.Annotations[volume.AnnSelectedNode] == "" {
		return provisionStep{}
	}
	return provisionStep{action: actionCreate, node: cephLocation}
}

// explainCephVolume returns nil only if Ceph has the volume.
func (c *controller) explainCephVolume(handle string) []runtime.Wait {
	ctx, cancel := context.WithTimeout(context.Background(), explainTimeout)
	defer cancel()
	request := &csi.ControllerGetVolumeRequest{VolumeId: handle}
	switch err := c.nodeClient.Call(ctx, cephLocation, "ControllerGetVolume", request, &csi.ControllerGetVolumeResponse{}); {
	case err == nil:
		return nil
	case status.Code(err) == codes.NotFound:
		return []runtime.Wait{{By: "you", For: fmt.Sprintf("its data: Ceph does not have the volume %s. "+
			"Connect the Ceph cluster that has it, or delete the PVC and its pods, and run `controld backup restore`", handle)}}
	default:
		return []runtime.Wait{{By: cephLocation, For: "an answer from Ceph, without which it is not known whether its data exists: " + errorMessage(err)}}
	}
}

// withDeletionCheck makes a deletion in Ceph, which can take long to begin, end without effect if the PV is rescued meanwhile.
func (c *controller) withDeletionCheck(ctx context.Context, v *corev1.PersistentVolume) context.Context {
	return cephapi.WithDeletionCheck(ctx, func(ctx context.Context) error {
		due, err := c.confirmDeletion(ctx, v)
		if err != nil {
			return err
		}
		if !due {
			return status.Errorf(codes.Aborted, "the data is kept, because the PV %s is no longer due for deletion", v.Name)
		}
		return nil
	})
}

// withSnapshotDeletionCheck is like withDeletionCheck, for the deletionPolicy of a VolumeSnapshotContent.
func (c *controller) withSnapshotDeletionCheck(ctx context.Context, name string) context.Context {
	return cephapi.WithDeletionCheck(ctx, func(ctx context.Context) error {
		u, err := c.dynamic.Resource(snapshotContentsGVR).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return fmt.Errorf("read VolumeSnapshotContent %s: %w", name, err)
		}
		current, err := parseSnapshotContent(u)
		if err != nil {
			return err
		}
		if current.Spec.DeletionPolicy != "Delete" {
			return status.Errorf(codes.Aborted, "the snapshot is kept, because the deletionPolicy of %s has changed", name)
		}
		return nil
	})
}

// reconcileCeph creates Ceph's VolumeSnapshotClass, and looks for orphans there, while a StorageClass uses it.
func (c *controller) reconcileCeph(ctx context.Context) (time.Duration, error) {
	if classes, err := c.classes.List(everything); err != nil || !slices.ContainsFunc(classes, isCephClass) {
		return 0, err
	}
	node, _ := c.nodeAt(cephLocation)
	err := c.scanOrphans(ctx, node)
	if c.dynamic != nil {
		if classErr := c.ensureSnapshotClass(ctx, cephapi.Driver, "ceph"); !apierrors.IsNotFound(classErr) { // The CRDs may be missing.
			err = errors.Join(err, classErr, c.findOrphanSnapshots(ctx, node))
		}
	}
	if err != nil {
		return 0, runtime.Silent(err) // The status reports a Ceph cluster that does not answer.
	}
	return pollInterval, nil
}
