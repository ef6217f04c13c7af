// Package kind says what a kind of volume is: NFS, a CSI driver's, a directory
// of the host and so on, each a package of its own beside this one.
package kind

import (
	"context"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Volume is one volume of one pod. Either Source or PV says what it is.
type Volume struct {
	Pod    *v1.Pod
	Name   string               // in the pod
	Source *v1.VolumeSource     // of the pod's own spec; nil for a claim's
	PV     *v1.PersistentVolume // that the claim is bound to; nil for the pod's own
	Claim  *v1.PersistentVolumeClaim
	// ReadOnly is set where the pod may not write to its claim.
	ReadOnly bool
	// Dir is the pod's own directory for the volume. It may not be there yet. It is
	// removed after the kind's Release, and nothing that is mounted there with it.
	Dir string
	// Container is the one that is to start; nil while the pod is prepared, before any does.
	Container *v1.Container
	// Warn tells of the volume in an event of the pod.
	Warn func(reason, message string)
	// Note tells of the volume, where all is well, in an event of the pod and one of its claim; nil: nobody is told.
	Note func(reason, message string)
}

// FSGroup is the group that the pod wants volumes to belong to; nil: it does not say.
func (v *Volume) FSGroup() *int64 {
	if v.Pod.Spec.SecurityContext == nil {
		return nil
	}
	return v.Pod.Spec.SecurityContext.FSGroup
}

// Block says whether the volume is a device, and not files.
func (v *Volume) Block() bool {
	return v.PV != nil && v.PV.Spec.VolumeMode != nil && *v.PV.Spec.VolumeMode == v1.PersistentVolumeBlock
}

// Bidirectional says whether what containers mount in the volume is to reach the host.
func (v *Volume) Bidirectional() bool {
	return slices.ContainsFunc(pods.Containers(v.Pod), func(c v1.Container) bool {
		return slices.ContainsFunc(c.VolumeMounts, func(vm v1.VolumeMount) bool { return vm.Name == v.Name && Bidirectional(&vm) })
	})
}

// Bidirectional says it of one container's mount.
func Bidirectional(vm *v1.VolumeMount) bool {
	return vm.MountPropagation != nil && *vm.MountPropagation == v1.MountPropagationBidirectional
}

// Place is where a volume is on the host, and how containers get it.
type Place struct {
	Path     string // a directory, a file, or with Block a device
	Block    bool
	ReadOnly bool
	// Relabel is set where the files are this pod's alone, so that the runtime may
	// give them the pod's SELinux label.
	Relabel bool
}

// Kind makes volumes of one kind be there, and takes them down. What it must know
// to take one down is on the host: the process may have been another.
type Kind interface {
	// Is says whether the volume is of this kind.
	Is(*Volume) bool
	// Mount makes the volume be there, and is called again before each start of a
	// container: it goes on from what is there.
	Mount(context.Context, *Volume) (Place, error)
	// Release takes down what a pod has of this kind. No process of the pod is left.
	// Pods that have nothing are asked for too, also by `noded reset`, where the node
	// agent does not run, and the API may not be asked.
	Release(context.Context, types.UID) error
	// Pods are those that have something of this kind, as the host alone tells.
	Pods() []types.UID
}

// Refresher is a Kind that looks after volumes while they are used: new content,
// another size. It is asked every minute or so.
type Refresher interface {
	Refresh(context.Context, *Volume) error
}

// Stager is a Kind whose volumes are staged once for all pods of the node, and may be
// unstaged only after Release has returned. A shutdown of the host has to wait for that.
type Stager interface {
	// Flush writes a pod's unwritten data to the storage. It works without the driver,
	// and also for volumes that stay staged for other pods.
	Flush(context.Context, types.UID) error
	// UnstageUnused unstages the volumes that no pod uses, and waits until they are.
	UnstageUnused(context.Context) error
}
