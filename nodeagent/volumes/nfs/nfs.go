// Package nfs is the volume plugin for NFS volumes. It mounts them per pod with the host's mount.nfs.
//
// Any access to a file on an unresponsive server blocks, so this package never touches mounted files. It reads the
// kernel's mount table, and mounts and unmounts in child processes, which can be abandoned if they hang.
package nfs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/sys/mountinfo"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

const (
	mountTimeout   = time.Minute      // for the server to respond; the pod retries soon afterwards
	unmountTimeout = 30 * time.Second // for pending writes to reach the server
)

// Kind implements kind.Kind for NFS volumes.
type Kind struct {
	podsDir          string // the parent of the pod directories
	log              *slog.Logger
	warnFuncByPodUID sync.Map // pod UID to its kind.Volume.Warn function, for pods whose volumes this process mounted
	timeouts         struct{ mount, unmount time.Duration }
}

// New returns the plugin for volumes below root/UID.
func New(root string, log *slog.Logger) *Kind {
	k := &Kind{podsDir: root, log: log}
	k.timeouts.mount, k.timeouts.unmount = mountTimeout, unmountTimeout
	return k
}

func nfsVolumeSource(v *kind.Volume) *v1.NFSVolumeSource {
	if v.PV != nil {
		return v.PV.Spec.NFS
	}
	if v.Source != nil {
		return v.Source.NFS
	}
	return nil
}

// Is implements kind.Kind.
func (k *Kind) Is(v *kind.Volume) bool { return nfsVolumeSource(v) != nil }

// Mount implements kind.Kind. As in Kubernetes, fsGroup is not applied, because the server controls file ownership.
func (k *Kind) Mount(ctx context.Context, v *kind.Volume) (kind.Location, error) {
	src := nfsVolumeSource(v)
	place := kind.Location{Path: v.Dir, ReadOnly: v.ReadOnly || src.ReadOnly}
	k.warnFuncByPodUID.Store(v.Pod.UID, v.Warn)
	if isMounted, err := mounts.Is(v.Dir); err != nil || isMounted {
		return place, err
	}
	if err := (hosttool.Tool{Name: "mount.nfs", Package: "nfs-common"}).Find(); err != nil {
		return place, err
	}
	if err := os.MkdirAll(v.Dir, 0o750); err != nil {
		return place, err
	}
	args := []string{"-t", "nfs"}
	if o := mountOptions(v, place.ReadOnly); len(o) > 0 {
		args = append(args, "-o", strings.Join(o, ","))
	}
	from := formatMountSource(src)
	timeoutCtx, cancel := context.WithTimeout(ctx, k.timeouts.mount)
	defer cancel()
	_, err := hosttool.Tool{Name: "mount", Package: "mount"}.Run(timeoutCtx, append(args, "--", from, v.Dir)...)
	switch isMounted, terr := mounts.Is(v.Dir); {
	case terr != nil:
		return place, errors.Join(err, terr)
	case isMounted:
		return place, nil
	case err == nil:
		return place, fmt.Errorf("mount.nfs reported success but did not mount %s", from)
	case ctx.Err() == nil && timeoutCtx.Err() != nil:
		return place, fmt.Errorf("the NFS server of %s has not answered for %s: is it up, and does a firewall let port 2049 through?", from, k.timeouts.mount)
	}
	return place, fmt.Errorf("mount %s: %w", from, err)
}

// formatMountSource formats a volume source as SERVER:PATH for mount.nfs.
func formatMountSource(src *v1.NFSVolumeSource) string {
	if a, err := netip.ParseAddr(src.Server); err == nil && a.Is6() {
		return "[" + src.Server + "]:" + src.Path
	}
	return src.Server + ":" + src.Path
}

// mountOptions returns the volume's mount options without bg. With bg, mount.nfs would report success while it is still
// retrying, and the pod would start without its volume.
func mountOptions(v *kind.Volume, readOnly bool) []string {
	var out []string
	if v.PV != nil {
		out = kind.MountOptions(v.PV)
	}
	if readOnly {
		out = append(out, "ro")
	}
	return slices.DeleteFunc(out, func(o string) bool { return o == "bg" || readOnly && o == "rw" })
}

// Release implements kind.Kind.
func (k *Kind) Release(ctx context.Context, uid types.UID) error {
	// Repeat until nothing is mounted, because an attempt that timed out may have left a mount underneath that of the
	// next attempt.
	for {
		all, err := k.nfsMounts(string(uid))
		if err != nil || len(all) == 0 {
			k.warnFuncByPodUID.Delete(uid)
			return err
		}
		for _, m := range slices.Backward(all) {
			err := mounts.Unmount(ctx, m.Mountpoint, k.timeouts.unmount)
			if err != nil && !errors.Is(err, mounts.ErrUnmountTimeout) {
				err = k.unmountEnclosingVolume(ctx, uid, m)
			}
			if errors.Is(err, mounts.ErrUnmountTimeout) {
				k.warnUnmountTimeout(uid, m.Source)
				err = nil
			}
			if err != nil {
				return err
			}
		}
	}
}

// unmountEnclosingVolume unmounts the volume that contains a nested export. The nested mount cannot be unmounted directly while
// the server is down, because resolving its path needs the server.
func (k *Kind) unmountEnclosingVolume(ctx context.Context, uid types.UID, inner *mountinfo.Info) error {
	all, err := mounts.Table(filepath.Join(k.podsDir, string(uid)))
	if err != nil {
		return err
	}
	outer := slices.IndexFunc(all, func(m *mountinfo.Info) bool {
		return strings.HasPrefix(m.FSType, "nfs") && strings.HasPrefix(inner.Mountpoint+"/", m.Mountpoint+"/")
	})
	if outer < 0 { // already unmounted
		return nil
	}
	if err := mounts.Unmount(ctx, all[outer].Mountpoint, k.timeouts.unmount); err != nil {
		return err
	}
	return mounts.ErrUnmountTimeout
}

func (k *Kind) warnUnmountTimeout(uid types.UID, from string) {
	message := fmt.Sprintf("The NFS server of %s does not respond. The volume was unmounted anyway. The pod's pending writes will be sent when the server is back, unless this host shuts down first.", from)
	k.log.Warn("unmounted the NFS volume of a terminated pod while its server was not responding", "uid", uid, "from", from)
	if warn, ok := k.warnFuncByPodUID.Load(uid); ok && warn.(func(string, string)) != nil {
		warn.(func(string, string))("FailedUnMount", message)
	}
}

// Pods implements kind.Kind.
func (k *Kind) Pods() []types.UID {
	root, err := filepath.EvalSymlinks(k.podsDir)
	if err != nil {
		return nil
	}
	all, _ := k.nfsMounts("")
	var out []types.UID
	for _, m := range all {
		uid, _, _ := strings.Cut(strings.TrimPrefix(m.Mountpoint, root+"/"), "/")
		if !slices.Contains(out, types.UID(uid)) {
			out = append(out, types.UID(uid))
		}
	}
	return out
}

// nfsMounts returns the NFS mounts in a pod's directory, or those of all pods if uid is empty. It omits mounts that
// have child mounts, because a child may belong to the host, and the volume manager knows how to preserve it.
func (k *Kind) nfsMounts(uid string) ([]*mountinfo.Info, error) {
	all, err := mounts.Table(filepath.Join(k.podsDir, uid))
	var out []*mountinfo.Info
	for _, m := range all {
		if strings.HasPrefix(m.FSType, "nfs") && !slices.ContainsFunc(all, func(o *mountinfo.Info) bool { return o.Parent == m.ID }) {
			out = append(out, m)
		}
	}
	return out, err
}
