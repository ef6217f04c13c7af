package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/api/disks"
	cephnode "github.com/tripod-cluster/tripod/features/ceph/node"
	"github.com/tripod-cluster/tripod/features/disks/capture"
	"github.com/tripod-cluster/tripod/features/disks/driver"
	"github.com/tripod-cluster/tripod/features/disks/pools"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// storage provides local PersistentVolumes. It holds the host's storage pools and the built-in CSI driver.
type storage struct {
	pools   map[string]disks.Backend
	driver  *driver.Driver
	capture *capture.Driver
	log     *slog.Logger
}

// openStorage creates the pools and the driver without accessing any disk.
func openStorage(cfg config.Config, node string, log *slog.Logger) storage {
	var specs []pools.Spec
	for _, p := range cfg.Storage.Pools {
		specs = append(specs, pools.Spec{Name: p.Name, Directory: p.Directory, Group: p.VolumeGroup, OvercommitRatio: p.OvercommitRatio})
	}
	thresholds, _ := cfg.Thresholds() // checked when the file was read
	all := pools.Open(pools.Config{Host: node, Pools: specs, StateDir: cfg.StateDir, Others: []string{"/", "/var/lib/containerd", cfg.ImagesDir}, Log: log, Spare: func(size int64) int64 {
		// Keep enough space free that neither volumes nor one more image pull cause DiskPressure.
		keep := max(thresholds.Left("nodefs.available", uint64(size)), thresholds.Left("imagefs.available", uint64(size)))
		return int64(keep) + min(size/20, 10<<30)
	}})
	return storage{pools: all, log: log, capture: capture.New(all, log), driver: driver.New(driver.Config{Node: node, Version: version.Get().GitVersion, Pools: all, Log: log})}
}

// volumeReservations tells the node agent how much of a file system the pools have reserved.
func volumeReservations(cfg config.Config) *pools.Reservations {
	return pools.NewReservations(openStorage(cfg, "", slog.Default()).pools, slog.Default())
}

// run serves the CSI driver on socket and maintains the pools until ctx is cancelled.
func (s storage) run(ctx context.Context, socket string) error {
	go pools.RunMaintenance(ctx, s.pools, s.log)
	var l net.Listener
	err := retryCSISetup(ctx, s.log, func() (err error) {
		l, err = driver.Listen(socket)
		return err
	})
	if err != nil {
		return err
	}
	return s.driver.Run(ctx, l)
}

// formerNodeNameFile has the name that the node had before a reset. It is in pools.Folder, which a reset keeps.
const formerNodeNameFile = "node-name"

// nodeNameForReset returns the name with which this host's volume groups are tagged. The first reset
// removes the certificate that has it, so the name is saved for a later `noded reset --delete-volumes`.
func nodeNameForReset(cfg config.Config) (string, error) {
	if !slices.ContainsFunc(cfg.Storage.Pools, func(p config.Pool) bool { return p.VolumeGroup != "" }) {
		return "", nil // only volume groups need it
	}
	saved := filepath.Join(cfg.StateDir, pools.Folder, formerNodeNameFile)
	if pair, err := bootstrap.LoadPair(bootstrap.Paths{Root: cfg.StateDir}.ClientCert()); err == nil {
		if name, _ := bootstrap.NodeName(pair); name != "" {
			err := os.MkdirAll(filepath.Dir(saved), 0o700)
			if err == nil {
				err = atomicfile.Write(saved, strings.NewReader(name+"\n"), 0o600)
			}
			if err != nil { // a full or read-only disk must not prevent a reset
				slog.Warn("cannot save the node's name: a later reset needs nodeName in noded.yaml to delete LVM volumes", "err", err)
			}
			return name, nil
		}
	}
	if b, err := os.ReadFile(saved); err == nil {
		return strings.TrimSpace(string(b)), nil
	}
	if cfg.NodeName != "" {
		return cfg.NodeName, nil
	}
	host, err := os.Hostname() // as `noded join` names a node
	if err != nil {
		return "", fmt.Errorf("read the host name: %w", err)
	}
	return strings.ToLower(host), nil
}

// ResetStorage unmounts and releases all local volumes. With deleteVolumes, it also deletes the volumes, their
// snapshots and the trash.
func ResetStorage(ctx context.Context, cfg config.Config, deleteVolumes bool, out io.Writer) error {
	name, err := nodeNameForReset(cfg)
	if err != nil {
		return err
	}
	s := openStorage(cfg, name, slog.Default())
	if err := errors.Join(s.capture.Recover(ctx), driver.TakeDown(), cephnode.TakeDown(ctx)); err != nil {
		return err
	}
	var errs []error
	for _, p := range s.driver.Pools(ctx).Pools {
		b := s.pools[p.Name]
		if p.Method == disks.None {
			if deleteVolumes {
				errs = append(errs, errors.New(p.Message))
			}
			continue
		}
		volumes, err := b.Volumes()
		errs = append(errs, err)
		for _, v := range volumes {
			errs = append(errs, b.Release(ctx, v.Name))
			if deleteVolumes {
				errs = append(errs, b.Delete(ctx, v.Name))
			}
		}
		trash, err := b.Trashed(ctx)
		errs = append(errs, err)
		if deleteVolumes {
			for _, v := range trash {
				errs = append(errs, b.Erase(ctx, v.Handle))
			}
			snapshots, err := b.Snapshots()
			errs = append(errs, err)
			for _, v := range snapshots {
				errs = append(errs, b.Unsnap(ctx, v.Name))
			}
		} else if kept := len(volumes) + len(trash); kept > 0 {
			fmt.Fprintf(out, "pool %s keeps its %d volumes in %s; `noded reset --delete-volumes` deletes them\n", p.Name, kept, p.Where)
		}
	}
	return errors.Join(errs...)
}

// The CSI driver dispatches the paths below this route.
var disksRoute = hostapi.Define[hostapi.Raw, hostapi.Raw](hostapi.Spec{Path: disks.Path, Listener: hostapi.KubeletAPI, Caller: hostapi.Authorized})

func (s storage) feature() feature.Feature {
	return feature.Feature{
		Tasks:  []feature.Task{{Name: "local volumes", Run: func(ctx context.Context) error { return s.run(ctx, driver.Socket) }}},
		Routes: []hostapi.Handler{hostapi.HandleRaw(disksRoute, s.driver.Handler().ServeHTTP)},
	}
}
