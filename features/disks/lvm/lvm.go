// Package lvm is the storage backend for LVM pools. Each volume is a logical volume that has this driver's tag and a
// name that starts with vol-, snap- or trash-. Other logical volumes in the group are left alone. An additional tag marks a
// volume until its creation is complete, so that a crash leaves nothing that could be mistaken for a volume.
//
// If the operator configures a thin pool, volumes are created in it and support snapshots. The thin pool is never
// overcommitted.
package lvm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/host/lvmfilter"
)

// Config configures a Pool.
type Config struct {
	Name  string
	Host  string // the name of this host, which must be the group's only user
	Group string // the volume group
	Thin  string // an optional thin pool in the group
	Log   *slog.Logger
}

// lvmReportTimeout limits vgs and lvs, which hang if any disk that LVM scans is unresponsive.
const lvmReportTimeout = 30 * time.Second

// Pool implements disks.Backend with the logical volumes of a volume group.
type Pool struct {
	cfg               Config
	locks             disks.NameLocks
	jobs              disks.Jobs
	spaceMu           sync.Mutex // held from the free-space check until the space is allocated
	volumesMarkedUsed sync.Map   // names of volumes whose untouched tag is known to be removed
	runCommand        func(ctx context.Context, args ...string) (string, error)
	openDeviceFile    func(path string) (*os.File, error)
	zeroingMode       uint32 // for fallocate
	// siblingThinPools are the Thin values of the host's other pools in this volume group.
	siblingThinPools []string
	backupBytes      atomic.Int64 // promised to the snapshots that backups are about to take
	trashExpiry      disks.TrashExpiry
	scratch          backuppool.ScratchSlot
}

var _ disks.Backend = (*Pool)(nil)

// New returns a pool for a volume group, which need not exist yet.
func New(c Config) *Pool {
	c.Log = cmp.Or(c.Log, slog.Default())
	run := func(ctx context.Context, args ...string) (string, error) {
		filter, err := lvmfilter.Arguments(ctx)
		if err != nil {
			return "", err
		}
		args = slices.Insert(slices.Clone(args), 1, filter...)
		// Never kill a command that changes the metadata, which all volumes of the group share. Reports can be killed
		// safely.
		return hosttool.Tool{Name: "lvm", Package: "lvm2", Leave: args[0] != "vgs" && args[0] != "lvs"}.Run(ctx, args...)
	}
	return &Pool{cfg: c, runCommand: run, zeroingMode: unix.FALLOC_FL_ZERO_RANGE, openDeviceFile: func(path string) (*os.File, error) { return os.OpenFile(path, os.O_RDWR, 0) }}
}

// ShareGroup records that another pool of this host uses the same volume group. thin is the other pool's thin pool, or
// "" if it has none. This pool then neither lists nor deletes the other pool's volumes. Call ShareGroup before any
// other method.
func (p *Pool) ShareGroup(thin string) { p.siblingThinPools = append(p.siblingThinPools, thin) }

const (
	tagManaged        = disks.Driver // marks every logical volume of this driver
	tagIncomplete     = tagManaged + "/making"
	tagNeverOpened    = tagManaged + "/untouched" // removed when the volume is first opened
	tagFS             = tagManaged + "/fs="
	tagSourceVolume   = tagManaged + "/volume="
	tagSourceSnapshot = tagManaged + "/snapshot="
	tagHost           = tagManaged + "/host=" // set on the volume group
	tagOwner          = tagManaged + "/cluster="
	tagClaim          = tagManaged + "/claim="
	tagFill           = tagManaged + "/fill="
	volumePrefix      = "vol-"
	snapshotPrefix    = "snap-"
)

// logicalVolume is a logical volume that this driver manages.
type logicalVolume struct {
	name          string // including the prefix
	size          int64
	fs            string
	source        disks.Source
	created       time.Time
	owner         disks.Owner
	fill          backuppool.FillState
	trashTag      string
	incomplete    bool
	neverOpened   bool
	thin          bool
	inOtherPool   bool // its thin pool, or lack of one, differs from this pool's
	inSiblingPool bool // belongs to a pool that was passed to ShareGroup
}

func (p *Pool) runLVM(ctx context.Context, args ...string) (string, error) {
	out, err := p.runCommand(ctx, args...)
	if err != nil {
		return out, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return out, nil
}

// runLVMReport runs lvs or vgs and returns the rows of one section of the JSON report.
func (p *Pool) runLVMReport(ctx context.Context, command, kind, columns string) ([]map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, lvmReportTimeout)
	defer cancel()
	out, err := p.runLVM(ctx, command, "--reportformat", "json", "--units", "b", "--nosuffix", "-o", columns, p.cfg.Group)
	if err != nil {
		return nil, disks.Errorf(disks.FailedPrecondition, "volume group %s: %w", p.cfg.Group, err)
	}
	var r struct {
		Report []map[string][]map[string]string `json:"report"`
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil || len(r.Report) != 1 {
		return nil, fmt.Errorf("pool %s: cannot parse the output of lvm %s: %w", p.cfg.Name, command, errors.Join(err, errors.New(out)))
	}
	return r.Report[0][kind], nil
}

func parseBytes(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64) // a plain number because of --units b
	return n
}

// volumeGroupState is the state of the volume group at one point in time.
type volumeGroupState struct {
	lvs, trash                 []logicalVolume
	capacity, free, extentSize int64
	groupFree                  int64 // unallocated bytes of the volume group, outside any thin pool
	hostTagged                 bool  // the group has this host's tag
	zeroingDisabled            bool  // the thin pool does not zero newly allocated blocks
}

func (p *Pool) readVolumeGroupState(ctx context.Context) (s volumeGroupState, err error) {
	groups, err := p.runLVMReport(ctx, "vgs", "vg", "vg_size,vg_free,vg_extent_size,vg_tags")
	if err != nil {
		return s, err
	}
	if len(groups) != 1 {
		return s, disks.Errorf(disks.FailedPrecondition, "pool %s: there is no volume group %s", p.cfg.Name, p.cfg.Group)
	}
	for _, t := range strings.Split(groups[0]["vg_tags"], ",") {
		host, ok := strings.CutPrefix(t, tagHost)
		if ok && host != p.cfg.Host {
			return s, disks.Errorf(disks.FailedPrecondition, "pool %s: volume group %s belongs to host %s, and writes from two hosts would destroy it: give each host its own disks. "+
				"If the disks have moved to this host permanently, run `vgchange --deltag %s %s`", p.cfg.Name, p.cfg.Group, host, t, p.cfg.Group)
		}
		s.hostTagged = s.hostTagged || ok
	}
	s.free, s.extentSize = parseBytes(groups[0]["vg_free"]), parseBytes(groups[0]["vg_extent_size"])
	s.groupFree = s.free
	rows, err := p.runLVMReport(ctx, "lvs", "lv", "lv_name,lv_size,lv_tags,lv_time,pool_lv,lv_attr")
	if err != nil {
		return s, err
	}
	thin := p.cfg.Thin == ""
	var taken int64
	for _, r := range rows {
		if r["lv_name"] == p.cfg.Thin && p.cfg.Thin != "" {
			thin, s.free = true, parseBytes(r["lv_size"])
			s.zeroingDisabled = len(r["lv_attr"]) > 7 && r["lv_attr"][7] != 'z' // lvs(8): the eighth attribute is zeroing
		}
		if r["pool_lv"] != "" && r["pool_lv"] == p.cfg.Thin {
			taken += parseBytes(r["lv_size"]) // including volumes of other programs
		}
		v := logicalVolume{name: r["lv_name"], size: parseBytes(r["lv_size"])}
		v.thin = strings.HasPrefix(r["lv_attr"], "V") // lvs(8): the first attribute is the volume type
		v.inOtherPool = v.thin != (p.cfg.Thin != "") || v.thin && r["pool_lv"] != p.cfg.Thin
		v.inSiblingPool = v.inOtherPool && slices.Contains(p.siblingThinPools, r["pool_lv"])
		ours := false
		for _, t := range strings.Split(r["lv_tags"], ",") {
			switch {
			case t == tagManaged:
				ours = true
			case t == tagIncomplete:
				v.incomplete = true
			case t == tagNeverOpened:
				v.neverOpened = true
			case strings.HasPrefix(t, tagFill):
				v.fill = backuppool.FillState(strings.TrimPrefix(t, tagFill))
			case strings.HasPrefix(t, tagTrash):
				v.trashTag = t
			case strings.HasPrefix(t, tagFS):
				v.fs = strings.TrimPrefix(t, tagFS)
			case strings.HasPrefix(t, tagOwner):
				v.owner.Cluster = strings.TrimPrefix(t, tagOwner)
			case strings.HasPrefix(t, tagClaim):
				v.owner.Claim = strings.TrimPrefix(t, tagClaim)
			case strings.HasPrefix(t, tagSourceVolume):
				v.source.Volume = strings.TrimPrefix(t, tagSourceVolume)
			case strings.HasPrefix(t, tagSourceSnapshot):
				v.source.Snapshot = strings.TrimPrefix(t, tagSourceSnapshot)
			}
		}
		v.created, _ = time.Parse("2006-01-02 15:04:05 -0700", r["lv_time"])
		if ours && strings.HasPrefix(v.name, trashPrefix) && !v.inSiblingPool {
			s.trash = append(s.trash, v)
		}
		if ours && (strings.HasPrefix(v.name, volumePrefix) || strings.HasPrefix(v.name, snapshotPrefix)) {
			s.lvs = append(s.lvs, v)
			if !v.inSiblingPool {
				s.capacity += v.size
			}
		}
	}
	if !thin {
		return s, disks.Errorf(disks.FailedPrecondition, "pool %s: volume group %s has no thin pool %s", p.cfg.Name, p.cfg.Group, p.cfg.Thin)
	}
	if p.cfg.Thin != "" {
		s.free = max(s.free-taken, 0)
	}
	s.free = s.free / s.extentSize * s.extentSize
	s.capacity += s.free
	promised := p.backupBytes.Load()
	s.free, s.groupFree = max(s.free-promised, 0), max(s.groupFree-promised, 0)
	return s, nil
}

func (s volumeGroupState) findLV(name string) (logicalVolume, bool) {
	for _, v := range s.lvs {
		if v.name == name {
			return v, true
		}
	}
	return logicalVolume{}, false
}

func (v logicalVolume) toVolume() disks.Volume {
	return disks.Volume{Name: strings.TrimPrefix(v.name, volumePrefix), Size: v.size, FSType: v.fs, From: v.source, Created: v.created, Owner: v.owner,
		Blank: v.fill == backuppool.FillStarted, Restoring: v.fill == backuppool.FillStarted}
}

func (v logicalVolume) toSnapshot() disks.Snapshot {
	return disks.Snapshot{Name: strings.TrimPrefix(v.name, snapshotPrefix), Volume: v.source.Volume, Size: v.size, FSType: v.fs, Created: v.created}
}

// Pool returns the pool's status.
func (p *Pool) Pool(ctx context.Context) disks.Pool {
	out := disks.Pool{Name: p.cfg.Name, Where: "the volume group " + p.cfg.Group, Snapshots: p.cfg.Thin != ""}
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		out.Message = err.Error()
		return out
	}
	for _, v := range s.lvs {
		switch {
		case v.inSiblingPool, strings.HasSuffix(v.name, backupSuffix):
		case strings.HasPrefix(v.name, volumePrefix):
			out.Volumes++
		default:
			out.SnapshotCount++
		}
	}
	_, trash := s.trashFor(logicalVolume{thin: p.cfg.Thin != ""})
	out.Method, out.FSTypes, out.Capacity, out.Free, out.Largest = disks.LVM, filesystem.Types(), s.capacity+trash, s.free+trash, s.free+trash
	if !out.Snapshots {
		out.Limits = "no snapshots: they need a thin pool"
	}
	return out
}

// tagVolumeGroupWithHost tags the volume group with this host's name before anything is created in it. If two hosts do so at once,
// each then sees the other's tag.
func (p *Pool) tagVolumeGroupWithHost(ctx context.Context) error {
	s, err := p.readVolumeGroupState(ctx)
	if err != nil || s.hostTagged || p.cfg.Host == "" {
		return err
	}
	_, err = p.runLVM(ctx, "vgchange", "--addtag", tagHost+p.cfg.Host, p.cfg.Group)
	return err
}

// Keep removes volumes whose creation was interrupted by a crash, and erases expired ones in the trash.
func (p *Pool) Keep(ctx context.Context) error {
	if err := p.tagVolumeGroupWithHost(ctx); err != nil {
		return err
	}
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return err
	}
	var errs []error
	if len(s.trash) > 0 {
		errs = append(errs, p.expireTrash(ctx))
	}
	for _, v := range s.lvs {
		owned := !v.inOtherPool || !v.inSiblingPool && (strings.HasSuffix(v.name, scratchSuffix) || strings.HasSuffix(v.name, backupSuffix))
		if !v.incomplete || !owned { // only the owning pool knows whether the creation is still in progress
			continue
		}
		unlock, err := p.locks.Take(ctx, "removed", "", v.name)
		if err != nil {
			continue // the creation is still in progress
		}
		// The creation may have finished since the state was read.
		if now, err := p.readVolumeGroupState(ctx); err != nil {
			errs = append(errs, err)
		} else if v, ok := now.findLV(v.name); ok && v.incomplete {
			errs = append(errs, p.removeLV(ctx, v.name))
		}
		unlock()
	}
	return errors.Join(errs...)
}

func (p *Pool) path(name string) string { return p.cfg.Group + "/" + name }

func (p *Pool) removeLV(ctx context.Context, name string) error {
	_, err := p.runLVM(ctx, "lvremove", "-y", p.path(name))
	return err
}

// Volumes lists the pool's volumes.
func (p *Pool) Volumes() (out []disks.Volume, err error) {
	s, err := p.readVolumeGroupState(context.Background())
	for _, v := range s.lvs {
		if !v.incomplete && !v.inSiblingPool && strings.HasPrefix(v.name, volumePrefix) {
			out = append(out, v.toVolume())
		}
	}
	return out, err
}

// Volume returns the volume with the given name.
func (p *Pool) Volume(name string) (disks.Volume, error) {
	v, err := p.getLV(context.Background(), volumePrefix+name)
	return v.toVolume(), err
}

func (p *Pool) getLV(ctx context.Context, name string) (logicalVolume, error) {
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return logicalVolume{}, err
	}
	v, ok := s.findLV(name)
	if !ok || v.incomplete {
		return logicalVolume{}, disks.Errorf(disks.NotFound, "pool %s has no %s", p.cfg.Name, name)
	}
	return v, nil
}

// Create creates a volume.
func (p *Pool) Create(ctx context.Context, spec disks.VolumeSpec) (disks.Volume, error) {
	name := volumePrefix + spec.Name
	unlock, err := p.locks.Take(ctx, "created", "", name)
	if err != nil {
		return disks.Volume{}, err
	}
	if err := p.jobs.Outcome("", name); err != nil {
		unlock()
		return disks.Volume{}, err
	}
	v, args, err := p.planLVCreate(ctx, name, spec)
	if err != nil || args == nil {
		unlock()
		return v.toVolume(), err
	}
	return v.toVolume(), p.jobs.Run(ctx, "created", "", name, func(ctx context.Context) error {
		defer unlock()
		return p.createLV(ctx, v, args)
	})
}

// planLVCreate returns the volume to create and the lvcreate arguments. The arguments are nil if the volume already exists.
func (p *Pool) planLVCreate(ctx context.Context, name string, spec disks.VolumeSpec) (logicalVolume, []string, error) {
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return logicalVolume{}, nil, err
	}
	if v, ok := s.findLV(name); ok && !v.incomplete {
		if v.size < spec.Size || spec.Limit > 0 && v.size > spec.Limit || v.fs != spec.FSType || v.source != spec.From {
			return v, nil, disks.Errorf(disks.AlreadyExists, "pool %s already has a volume %s of %s that does not match the request", p.cfg.Name, spec.Name, disks.Bytes(v.size))
		}
		return v, nil, nil
	} else if ok {
		if err := p.removeLV(ctx, name); err != nil {
			return logicalVolume{}, nil, err
		}
	}
	if s.zeroingDisabled {
		return logicalVolume{}, nil, disks.Errorf(disks.FailedPrecondition, "pool %s: new volumes would expose the data of deleted ones: run `lvchange --zero y %s` to make the thin pool zero its blocks", p.cfg.Name, p.path(p.cfg.Thin))
	}
	minSize, from := filesystem.Smallest(spec.FSType), ""
	if spec.From != (disks.Source{}) {
		if from = volumePrefix + spec.From.Volume; spec.From.Snapshot != "" {
			from = snapshotPrefix + spec.From.Snapshot
		}
		src, err := p.getLV(ctx, from)
		switch {
		case err != nil:
			return logicalVolume{}, nil, err
		case p.cfg.Thin == "":
			return logicalVolume{}, nil, disks.Errorf(disks.Unimplemented, "pool %s does not support snapshots or clones: they need a thin pool", p.cfg.Name)
		case src.fs != spec.FSType:
			return logicalVolume{}, nil, disks.Errorf(disks.InvalidArgument, "a copy must have the same file system as its source: %q, not %q", src.fs, spec.FSType)
		}
		minSize = src.size
	}
	size, err := disks.Fit(spec.Size, spec.Limit, minSize, s.extentSize)
	if err != nil || size%s.extentSize != 0 {
		return logicalVolume{}, nil, errors.Join(err, disks.Errorf(disks.OutOfRange, "volumes of pool %s are multiples of %s", p.cfg.Name, disks.Bytes(s.extentSize)))
	}
	v := logicalVolume{name: name, size: size, fs: spec.FSType, source: spec.From, owner: spec.Owner, created: time.Now().UTC(), thin: p.cfg.Thin != ""}
	if available := s.availableFor(v); size > available {
		return logicalVolume{}, nil, disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, but %s were requested", p.cfg.Name, disks.Bytes(available), disks.Bytes(size))
	}
	switch {
	case from != "":
		return v, []string{"-s", "-kn", p.path(from)}, nil
	case p.cfg.Thin != "":
		return v, []string{"-V", strconv.FormatInt(size, 10) + "b", "--thinpool", p.cfg.Thin, p.cfg.Group}, nil
	}
	return v, []string{"-W", "y", "-L", strconv.FormatInt(size, 10) + "b", p.cfg.Group}, nil
}

func (v logicalVolume) tags() []string {
	out := []string{"--addtag", tagManaged, "--addtag", tagIncomplete, "--addtag", tagNeverOpened}
	for tag, value := range map[string]string{tagFS: v.fs, tagSourceVolume: v.source.Volume, tagSourceSnapshot: v.source.Snapshot, tagOwner: v.owner.Cluster, tagClaim: v.owner.Claim} {
		if value != "" {
			out = append(out, "--addtag", tag+value)
		}
	}
	return out
}

func (p *Pool) createLV(ctx context.Context, v logicalVolume, args []string) (err error) {
	p.volumesMarkedUsed.Delete(v.name) // a deleted volume may have had the same name
	if err := p.allocateLV(ctx, v, args); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.removeLV(context.WithoutCancel(ctx), v.name))
		}
	}()
	if v.source != (disks.Source{}) {
		if strings.HasPrefix(v.name, volumePrefix) {
			d, err := p.openDevice(ctx, v.name)
			if err == nil {
				err = errors.Join(filesystem.AssignNewUUID(ctx, v.fs, d.Name()), d.Close())
			}
			if err != nil {
				return err
			}
		}
	} else if err := p.formatOrZero(ctx, v); err != nil {
		return err
	}
	_, err = p.runLVM(ctx, "lvchange", "--deltag", tagIncomplete, p.path(v.name))
	return err
}

// allocateLV creates the logical volume. It checks the free space again, because LVM would overcommit a thin pool.
func (p *Pool) allocateLV(ctx context.Context, v logicalVolume, args []string) error {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	if err := p.tagVolumeGroupWithHost(ctx); err != nil {
		return err
	}
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return err
	}
	if err := p.makeRoom(ctx, s, v, v.size); err != nil {
		return err
	}
	if _, err = p.runLVM(ctx, append(append([]string{"lvcreate", "-y", "-n", v.name}, v.tags()...), args...)...); err != nil || v.source == (disks.Source{}) {
		return err
	}
	if err := p.extendLV(ctx, v); err != nil { // a copy begins with the size of its source
		return errors.Join(err, p.removeLV(context.WithoutCancel(ctx), v.name))
	}
	return nil
}

// formatOrZero formats the volume, or zeroes a raw block volume, whose extents may hold old data.
func (p *Pool) formatOrZero(ctx context.Context, v logicalVolume) error {
	d, err := p.openDevice(ctx, v.name)
	if err != nil {
		return err
	}
	defer d.Close()
	if v.fs != "" {
		return filesystem.Make(ctx, v.fs, d.Name(), v.thin)
	}
	const step = 256 << 20
	for at := int64(0); at < v.size && !v.thin; at += step {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := unix.Fallocate(int(d.Fd()), p.zeroingMode|unix.FALLOC_FL_KEEP_SIZE, at, min(step, v.size-at)); err != nil {
			return fmt.Errorf("pool %s: write zeros to %s: %w", p.cfg.Name, v.name, err)
		}
	}
	return nil
}

func (p *Pool) extendLV(ctx context.Context, v logicalVolume) error {
	now, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return err
	}
	if current, _ := now.findLV(v.name); current.size >= v.size {
		return nil
	}
	_, err = p.runLVM(ctx, "lvextend", "-L", strconv.FormatInt(v.size, 10)+"b", p.path(v.name))
	return err
}

// Delete deletes a volume that is not in use.
func (p *Pool) Delete(ctx context.Context, name string) error {
	return p.deleteVolume(ctx, volumePrefix+name, func(v logicalVolume) error { return p.removeLV(ctx, v.name) })
}

// DeleteUntouched deletes a volume that noded has never opened. It cannot detect writes that bypassed noded.
func (p *Pool) DeleteUntouched(ctx context.Context, name string) error {
	return p.deleteVolume(ctx, volumePrefix+name, func(v logicalVolume) error {
		if !v.neverOpened && !v.incomplete {
			return disks.Errorf(disks.AlreadyExists, "volume %s may have been written to since it was created", name)
		}
		return p.removeLV(ctx, v.name)
	})
}

// Unsnap deletes a snapshot. Volumes that were restored from it are not affected.
func (p *Pool) Unsnap(ctx context.Context, name string) error {
	return p.deleteVolume(ctx, snapshotPrefix+name, func(v logicalVolume) error { return p.removeLV(ctx, v.name) })
}

// deleteVolume calls remove for a logical volume of this pool, if it exists.
func (p *Pool) deleteVolume(ctx context.Context, name string, remove func(logicalVolume) error) error {
	p.jobs.End("", name)
	unlock, err := p.locks.Take(ctx, "deleted", "", name)
	if err != nil {
		return err
	}
	defer unlock()
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return err
	}
	v, ok := s.findLV(name)
	if !ok || v.inSiblingPool {
		return nil
	}
	err = remove(v)
	if err != nil && disks.CodeOf(err) == disks.Internal { // LVM has refused, most likely because the volume is in use.
		return disks.Errorf(disks.FailedPrecondition, "cannot delete %s: %w", name, err)
	}
	return err
}

// Snapshots lists the pool's snapshots.
func (p *Pool) Snapshots() (out []disks.Snapshot, err error) {
	s, err := p.readVolumeGroupState(context.Background())
	for _, v := range s.lvs {
		if !v.incomplete && !v.inSiblingPool && strings.HasPrefix(v.name, snapshotPrefix) {
			out = append(out, v.toSnapshot())
		}
	}
	return out, err
}

// Snapshot returns the snapshot with the given name.
func (p *Pool) Snapshot(name string) (disks.Snapshot, error) {
	v, err := p.getLV(context.Background(), snapshotPrefix+name)
	return v.toSnapshot(), err
}

// Snap creates a snapshot. LVM flushes the file system first.
func (p *Pool) Snap(ctx context.Context, name, source string) (disks.Snapshot, error) {
	unlock, err := p.locks.Take(ctx, "created", "", snapshotPrefix+name)
	if err != nil {
		return disks.Snapshot{}, err
	}
	defer unlock()
	if v, err := p.getLV(ctx, snapshotPrefix+name); err == nil {
		if v.source.Volume != source {
			err = disks.Errorf(disks.AlreadyExists, "pool %s has a snapshot %s of another volume, %s", p.cfg.Name, name, v.source.Volume)
		}
		return v.toSnapshot(), err
	}
	src, err := p.getLV(ctx, volumePrefix+source)
	if err != nil {
		return disks.Snapshot{}, err
	}
	v, args, err := p.planLVCreate(ctx, snapshotPrefix+name, disks.VolumeSpec{Name: name, FSType: src.fs, From: disks.Source{Volume: source}})
	if err != nil {
		return disks.Snapshot{}, err
	}
	return v.toSnapshot(), p.createLV(ctx, v, args)
}
