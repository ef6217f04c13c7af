// Package local is the volume plugin for local PersistentVolumes whose path is a directory.
package local

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Kind implements kind.Kind for local directories.
type Kind struct {
	Owners *podfiles.FSGroupApplier // applies the pod's fsGroup
	Client kubernetes.Interface
}

// Is reports whether v is a local PersistentVolume with volumeMode Filesystem.
func (Kind) Is(v *kind.Volume) bool { return v.PV != nil && v.PV.Spec.Local != nil && !v.Block() }

// Mount bind-mounts the directory into the pod's directory, unless it is already mounted.
func (k Kind) Mount(_ context.Context, v *kind.Volume) (kind.Location, error) {
	return podfiles.EnsureMounted(v, func() error {
		path, err := filepath.EvalSymlinks(v.PV.Spec.Local.Path)
		if err != nil {
			return err
		}
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if !info.IsDir() {
			return fmt.Errorf("%s is neither a directory nor a block device", v.PV.Spec.Local.Path)
		}
		return k.Owners.ApplyAndMount(v, path, func() error { return podfiles.Bind(v, path) })
	})
}

// Refresh marks a pending expansion as complete. A directory grows with its file system, so there is nothing to resize.
func (k Kind) Refresh(ctx context.Context, v *kind.Volume) error {
	to, due := kind.NodeExpansionPending(v.PV, v.Claim)
	if !due || v.ReadOnly {
		return nil
	}
	return v.MarkExpanded(ctx, k.Client, to)
}

// Release does nothing, because the bind mount is removed with the pod's directory.
func (Kind) Release(context.Context, types.UID) error { return nil }

// Pods returns nil, because this plugin keeps nothing outside the pod's directory.
func (Kind) Pods() []types.UID { return nil }
