// Package kind defines the interface of volume plugins. Each plugin, such as NFS, CSI or hostPath, is a sibling
// package.
package kind

import (
	"context"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Volume is one volume of one pod. Exactly one of Source and PV is set.
type Volume struct {
	Pod    *v1.Pod
	Name   string               // the volume's name in the pod spec
	Source *v1.VolumeSource     // the inline source; nil for a PVC
	PV     *v1.PersistentVolume // the volume that the PVC is bound to; nil for an inline volume
	Claim  *v1.PersistentVolumeClaim
	// ReadOnly is true if the pod references the PVC as read-only.
	ReadOnly bool
	// Dir is the pod's directory for the volume, which may not exist yet. It is removed after the plugin's Release,
	// without deleting the content of anything mounted there.
	Dir string
	// Container is the container that is about to start. It is nil while the pod is being prepared.
	Container *v1.Container
	// Warn records a Warning event on the pod.
	Warn func(reason, message string)
	// Note records a Normal event on the pod and on its PVC. It may be nil.
	Note func(reason, message string)
	// BeforeWrite is set by the volume manager, and may be nil. Plugins call it through AwaitWritePermission.
	BeforeWrite func(context.Context, *Volume) error
}

// AwaitWritePermission must return nil before a plugin formats or mounts a disk that another host can use too. Fencing
// uses it to keep that host away.
func (v *Volume) AwaitWritePermission(ctx context.Context) error {
	if v.BeforeWrite == nil {
		return nil
	}
	return v.BeforeWrite(ctx, v)
}

// FSGroup returns the pod's fsGroup, or nil if it is not set.
func (v *Volume) FSGroup() *int64 {
	if v.Pod.Spec.SecurityContext == nil {
		return nil
	}
	return v.Pod.Spec.SecurityContext.FSGroup
}

// Block reports whether the volume has volumeMode Block.
func (v *Volume) Block() bool {
	return v.PV != nil && v.PV.Spec.VolumeMode != nil && *v.PV.Spec.VolumeMode == v1.PersistentVolumeBlock
}

// Bidirectional reports whether any container mounts the volume with Bidirectional propagation.
func (v *Volume) Bidirectional() bool {
	return slices.ContainsFunc(pods.Containers(v.Pod), func(c v1.Container) bool {
		return slices.ContainsFunc(c.VolumeMounts, func(vm v1.VolumeMount) bool { return vm.Name == v.Name && Bidirectional(&vm) })
	})
}

// Bidirectional reports whether a volume mount has Bidirectional propagation.
func Bidirectional(vm *v1.VolumeMount) bool {
	return vm.MountPropagation != nil && *vm.MountPropagation == v1.MountPropagationBidirectional
}

// Location is a volume's path on the host and how it is mounted into containers.
type Location struct {
	Path     string // a directory, a file or, if Block is set, a device
	Block    bool
	ReadOnly bool
	// Relabel is true if only this pod uses the files, so that the runtime may give them the pod's SELinux label.
	Relabel bool
}

// Kind is a volume plugin: it sets up and tears down volumes of one type. It must keep the state needed for teardown on
// the host, because noded may restart in between.
type Kind interface {
	// Is reports whether this plugin handles the volume.
	Is(*Volume) bool
	// Mount sets up the volume. It is called again before every container start, so it must be idempotent and resume a
	// partial setup.
	Mount(context.Context, *Volume) (Location, error)
	// Release tears down a pod's volumes of this type after all its processes have exited. It is also called for pods
	// without such volumes, and by `noded reset`, where the node agent is not running and the API server must not be
	// used.
	Release(context.Context, types.UID) error
	// Pods returns the pods that have volumes of this type, using only state on the host.
	Pods() []types.UID
}

// Refresher is a Kind that updates volumes while they are in use, for example their content or size. Refresh is called
// about once a minute.
type Refresher interface {
	Refresh(context.Context, *Volume) error
}

// Stager is a Kind whose volumes are staged once for all pods on the node. Unstaging can continue after Release has
// returned, so a host shutdown must wait for it separately.
type Stager interface {
	// Flush writes a pod's unwritten data to the storage. It works without the driver,
	// and also for volumes that stay staged for other pods.
	Flush(context.Context, types.UID) error
	// UnstageUnused unstages the volumes that no pod uses, and waits for that to finish.
	UnstageUnused(context.Context) error
}
