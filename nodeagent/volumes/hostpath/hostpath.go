// Package hostpath is the volume plugin for hostPath volumes, inline or as PersistentVolumes. The path can be a
// directory, a file, a socket or a device.
package hostpath

import (
	"context"
	"errors"
	"fmt"
	"os"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Kind implements kind.Kind for hostPath volumes.
type Kind struct{}

// Is reports whether v is a hostPath volume.
func (Kind) Is(v *kind.Volume) bool {
	return v.Source != nil && v.Source.HostPath != nil || v.PV != nil && v.PV.Spec.HostPath != nil && !v.Block()
}

// Mount checks the type of the path. A PersistentVolume is bind-mounted into the pod's directory, so that its mount
// options apply.
func (Kind) Mount(_ context.Context, v *kind.Volume) (kind.Location, error) {
	if v.Source != nil {
		return kind.Location{Path: v.Source.HostPath.Path}, checkType(v.Source.HostPath)
	}
	return podfiles.EnsureMounted(v, func() error {
		if err := checkType(v.PV.Spec.HostPath); err != nil {
			return err
		}
		return podfiles.Bind(v, v.PV.Spec.HostPath.Path)
	})
}

// Release does nothing, because the bind mount is removed with the pod's directory.
func (Kind) Release(context.Context, types.UID) error { return nil }

// Pods returns nil, because this plugin keeps nothing outside the pod's directory.
func (Kind) Pods() []types.UID { return nil }

// checkType verifies that the path has the volume's type, and creates it for the OrCreate types. It runs before every
// container start, because the runtime would create a directory in place of a path that has disappeared.
func checkType(src *v1.HostPathVolumeSource) error {
	kind := v1.HostPathUnset
	if src.Type != nil {
		kind = *src.Type
	}
	fi, err := os.Stat(src.Path)
	missing := errors.Is(err, os.ErrNotExist)
	if err != nil && !missing {
		return fmt.Errorf("hostPath type check failed: %w", err)
	}
	fail := func(what string) error { return fmt.Errorf("hostPath type check failed: %s is not %s", src.Path, what) }
	switch kind {
	case v1.HostPathUnset:
		return nil
	case v1.HostPathDirectoryOrCreate:
		if missing {
			return podfiles.MakeDir(src.Path)
		}
		if !fi.IsDir() {
			return fail("a directory")
		}
	case v1.HostPathFileOrCreate:
		if missing {
			return podfiles.MakeFile(src.Path)
		}
		if !fi.Mode().IsRegular() {
			return fail("a file")
		}
	case v1.HostPathDirectory:
		if missing || !fi.IsDir() {
			return fail("a directory")
		}
	case v1.HostPathFile:
		if missing || !fi.Mode().IsRegular() {
			return fail("a file")
		}
	case v1.HostPathSocket:
		if missing || fi.Mode()&os.ModeSocket == 0 {
			return fail("a socket file")
		}
	case v1.HostPathCharDev:
		if missing || fi.Mode()&os.ModeCharDevice == 0 {
			return fail("a character device")
		}
	case v1.HostPathBlockDev:
		if missing || fi.Mode()&os.ModeDevice == 0 || fi.Mode()&os.ModeCharDevice != 0 {
			return fail("a block device")
		}
	default:
		return fmt.Errorf("hostPath type %q is not known", kind)
	}
	return nil
}
