// Package lvm keeps the volumes of a pool as logical volumes of an LVM volume group: beside
// others in it, which it leaves alone. Ours have a tag, and names that begin with vol- or snap-.
// One that is being made has a tag more, so that a crash leaves nothing that is taken for a
// volume.
//
// Where the operator names a thin pool, volumes are in it, and have snapshots. All together
// they are promised no more than the thin pool has.
package lvm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/hosttool"
)

// Config is what a pool is made of.
type Config struct {
	Name  string
	Host  string // this one: the group is for it alone
	Group string // the volume group
	Thin  string // a thin pool in it; empty: none
}

// reportTimeout bounds vgs and lvs, which hang while any disk that LVM scans does.
const reportTimeout = 30 * time.Second

// Pool is a disks.Backend.
type Pool struct {
	cfg  Config
	busy disks.Busy
	jobs disks.Jobs
	room sync.Mutex // from the look at what is free until it is taken
	used sync.Map   // names of volumes that are known not to be fresh
	run  func(ctx context.Context, args ...string) (string, error)
	open func(path string) (*os.File, error)
	// siblings are the Thin values of the host's other pools in this volume group.
	siblings []string
}

var _ disks.Backend = (*Pool)(nil)

// New makes a pool of a volume group, which may be missing as yet.
func New(c Config) *Pool {
	run := func(ctx context.Context, args ...string) (string, error) {
		// What LVM has begun, it shall end: metadata of all volumes of the group. A report can be killed.
		return hosttool.Tool{Name: "lvm", Package: "lvm2", Leave: args[0] != "vgs" && args[0] != "lvs"}.Run(ctx, args...)
	}
	return &Pool{cfg: c, run: run, open: func(path string) (*os.File, error) { return os.OpenFile(path, os.O_RDWR, 0) }}
}

// ShareGroup tells the pool that another pool of the host is in its volume group, in that thin pool or,
// for "", in none. The pool then neither lists nor deletes the other's volumes. Call it before any other method.
func (p *Pool) ShareGroup(thin string) { p.siblings = append(p.siblings, thin) }

const (
	own      = disks.Driver // the tag of all that is ours
	unready  = own + "/making"
	fresh    = own + "/untouched" // until it is opened for the first time
	tagFS    = own + "/fs="
	fromVol  = own + "/volume="
	fromSnap = own + "/snapshot="
	tagHost  = own + "/host=" // of the group
	tagOwner = own + "/cluster="
	tagClaim = own + "/claim="
	volume   = "vol-"
	snap     = "snap-"
)

// lv is a logical volume of ours.
type lv struct {
	name    string // with its prefix
	size    int64
	fs      string
	from    disks.Source
	created time.Time
	owner   disks.Owner
	unready bool
	fresh   bool
	others  bool // of another pool in the group: in another thin pool, or in none
	foreign bool // of a pool that was named to ShareGroup
}

func (p *Pool) lvm(ctx context.Context, args ...string) (string, error) {
	out, err := p.run(ctx, args...)
	if err != nil {
		return out, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return out, nil
}

// report reads rows of one kind of what lvs or vgs says.
func (p *Pool) report(ctx context.Context, command, kind, columns string) ([]map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	out, err := p.lvm(ctx, command, "--reportformat", "json", "--units", "b", "--nosuffix", "-o", columns, p.cfg.Group)
	if err != nil {
		return nil, disks.Errorf(disks.FailedPrecondition, "volume group %s: %w", p.cfg.Group, err)
	}
	var r struct {
		Report []map[string][]map[string]string `json:"report"`
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil || len(r.Report) != 1 {
		return nil, fmt.Errorf("pool %s: lvm %s says what is not understood: %w", p.cfg.Name, command, errors.Join(err, errors.New(out)))
	}
	return r.Report[0][kind], nil
}

func number(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64) // of --units b
	return n
}

// state is the group at a moment.
type state struct {
	lvs              []lv
	all, free, units int64
	marked           bool // as this host's
	dirty            bool // new blocks of the thin pool have what was in them before
}

func (p *Pool) look(ctx context.Context) (s state, err error) {
	groups, err := p.report(ctx, "vgs", "vg", "vg_size,vg_free,vg_extent_size,vg_tags")
	if err != nil {
		return s, err
	}
	if len(groups) != 1 {
		return s, disks.Errorf(disks.FailedPrecondition, "pool %s: there is no volume group %s", p.cfg.Name, p.cfg.Group)
	}
	for _, t := range strings.Split(groups[0]["vg_tags"], ",") {
		host, ok := strings.CutPrefix(t, tagHost)
		if ok && host != p.cfg.Host {
			return s, disks.Errorf(disks.FailedPrecondition, "pool %s: volume group %s is that of host %s, and two hosts that write to one destroy it: give each disks of its own. "+
				"If this host has them for good, `vgchange --deltag %s %s` says so", p.cfg.Name, p.cfg.Group, host, t, p.cfg.Group)
		}
		s.marked = s.marked || ok
	}
	s.free, s.units = number(groups[0]["vg_free"]), number(groups[0]["vg_extent_size"])
	rows, err := p.report(ctx, "lvs", "lv", "lv_name,lv_size,lv_tags,lv_time,pool_lv,lv_attr")
	if err != nil {
		return s, err
	}
	thin := p.cfg.Thin == ""
	var taken int64
	for _, r := range rows {
		if r["lv_name"] == p.cfg.Thin && p.cfg.Thin != "" {
			thin, s.free = true, number(r["lv_size"])
			s.dirty = len(r["lv_attr"]) > 7 && r["lv_attr"][7] != 'z' // lvs(8): the eighth is for zeroing
		}
		if r["pool_lv"] != "" && r["pool_lv"] == p.cfg.Thin {
			taken += number(r["lv_size"]) // of others too
		}
		v := lv{name: r["lv_name"], size: number(r["lv_size"])}
		inThin := strings.HasPrefix(r["lv_attr"], "V") // lvs(8): the first is the type
		v.others = inThin != (p.cfg.Thin != "") || inThin && r["pool_lv"] != p.cfg.Thin
		v.foreign = v.others && slices.Contains(p.siblings, r["pool_lv"])
		ours := false
		for _, t := range strings.Split(r["lv_tags"], ",") {
			switch {
			case t == own:
				ours = true
			case t == unready:
				v.unready = true
			case t == fresh:
				v.fresh = true
			case strings.HasPrefix(t, tagFS):
				v.fs = strings.TrimPrefix(t, tagFS)
			case strings.HasPrefix(t, tagOwner):
				v.owner.Cluster = strings.TrimPrefix(t, tagOwner)
			case strings.HasPrefix(t, tagClaim):
				v.owner.Claim = strings.TrimPrefix(t, tagClaim)
			case strings.HasPrefix(t, fromVol):
				v.from.Volume = strings.TrimPrefix(t, fromVol)
			case strings.HasPrefix(t, fromSnap):
				v.from.Snapshot = strings.TrimPrefix(t, fromSnap)
			}
		}
		v.created, _ = time.Parse("2006-01-02 15:04:05 -0700", r["lv_time"])
		if ours && (strings.HasPrefix(v.name, volume) || strings.HasPrefix(v.name, snap)) {
			s.lvs = append(s.lvs, v)
			if !v.foreign {
				s.all += v.size
			}
		}
	}
	if !thin {
		return s, disks.Errorf(disks.FailedPrecondition, "pool %s: volume group %s has no thin pool %s", p.cfg.Name, p.cfg.Group, p.cfg.Thin)
	}
	if p.cfg.Thin != "" {
		s.free = max(s.free-taken, 0)
	}
	s.free = s.free / s.units * s.units
	s.all += s.free
	return s, nil
}

func (s state) find(name string) (lv, bool) {
	for _, v := range s.lvs {
		if v.name == name {
			return v, true
		}
	}
	return lv{}, false
}

func (v lv) volume() disks.Volume {
	return disks.Volume{Name: strings.TrimPrefix(v.name, volume), Size: v.size, FSType: v.fs, From: v.from, Created: v.created, Owner: v.owner}
}

func (v lv) snapshot() disks.Snapshot {
	return disks.Snapshot{Name: strings.TrimPrefix(v.name, snap), Volume: v.from.Volume, Size: v.size, FSType: v.fs, Created: v.created}
}

// Pool says how the pool is.
func (p *Pool) Pool(ctx context.Context) disks.Pool {
	out := disks.Pool{Name: p.cfg.Name, Where: "the volume group " + p.cfg.Group, Snapshots: p.cfg.Thin != ""}
	s, err := p.look(ctx)
	if err != nil {
		out.Message = err.Error()
		return out
	}
	for _, v := range s.lvs {
		switch {
		case v.foreign:
		case strings.HasPrefix(v.name, volume):
			out.Volumes++
		default:
			out.SnapshotCount++
		}
	}
	out.Method, out.FSTypes, out.Capacity, out.Free, out.Largest = disks.LVM, filesystem.Types(), s.all, s.free, s.free
	if !out.Snapshots {
		out.Limits = "no snapshots: they need a thin pool"
	}
	return out
}

// mark has the group be this host's, before anything is made in it. Two hosts that do so at once both see it then.
func (p *Pool) mark(ctx context.Context) error {
	s, err := p.look(ctx)
	if err != nil || s.marked || p.cfg.Host == "" {
		return err
	}
	_, err = p.lvm(ctx, "vgchange", "--addtag", tagHost+p.cfg.Host, p.cfg.Group)
	return err
}

// Keep removes what a crash left half made.
func (p *Pool) Keep(ctx context.Context) error {
	if err := p.mark(ctx); err != nil {
		return err
	}
	s, err := p.look(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, v := range s.lvs {
		if !v.unready || v.others { // the other pool knows whether it is being made
			continue
		}
		free, err := p.busy.Take(ctx, "removed", "", v.name)
		if err != nil {
			continue // it is being made
		}
		// It may have been finished since the look.
		if now, err := p.look(ctx); err != nil {
			errs = append(errs, err)
		} else if v, ok := now.find(v.name); ok && v.unready {
			errs = append(errs, p.remove(ctx, v.name))
		}
		free()
	}
	return errors.Join(errs...)
}

func (p *Pool) path(name string) string { return p.cfg.Group + "/" + name }

func (p *Pool) remove(ctx context.Context, name string) error {
	_, err := p.lvm(ctx, "lvremove", "-y", p.path(name))
	return err
}

// Volumes are all that the pool has.
func (p *Pool) Volumes() (out []disks.Volume, err error) {
	s, err := p.look(context.Background())
	for _, v := range s.lvs {
		if !v.unready && !v.foreign && strings.HasPrefix(v.name, volume) {
			out = append(out, v.volume())
		}
	}
	return out, err
}

// Volume is one of them.
func (p *Pool) Volume(name string) (disks.Volume, error) {
	v, err := p.get(context.Background(), volume+name)
	return v.volume(), err
}

func (p *Pool) get(ctx context.Context, name string) (lv, error) {
	s, err := p.look(ctx)
	if err != nil {
		return lv{}, err
	}
	v, ok := s.find(name)
	if !ok || v.unready {
		return lv{}, disks.Errorf(disks.NotFound, "pool %s has no %s", p.cfg.Name, name)
	}
	return v, nil
}

// Create makes a volume.
func (p *Pool) Create(ctx context.Context, w disks.Wish) (disks.Volume, error) {
	name := volume + w.Name
	free, err := p.busy.Take(ctx, "made", "", name)
	if err != nil {
		return disks.Volume{}, err
	}
	if err := p.jobs.Outcome("", name); err != nil {
		free()
		return disks.Volume{}, err
	}
	v, args, err := p.plan(ctx, name, w)
	if err != nil || args == nil {
		free()
		return v.volume(), err
	}
	return v.volume(), p.jobs.Run(ctx, "made", "", name, func(ctx context.Context) error {
		defer free()
		return p.make(ctx, v, args)
	})
}

// plan gives the volume that there shall be, and the arguments of lvcreate; none: it is there.
func (p *Pool) plan(ctx context.Context, name string, w disks.Wish) (lv, []string, error) {
	s, err := p.look(ctx)
	if err != nil {
		return lv{}, nil, err
	}
	if v, ok := s.find(name); ok && !v.unready {
		if v.size < w.Size || w.Limit > 0 && v.size > w.Limit || v.fs != w.FSType || v.from != w.From {
			return v, nil, disks.Errorf(disks.AlreadyExists, "pool %s has a volume %s of %s that is not what is asked for", p.cfg.Name, w.Name, disks.Bytes(v.size))
		}
		return v, nil, nil
	} else if ok {
		if err := p.remove(ctx, name); err != nil {
			return lv{}, nil, err
		}
	}
	if s.dirty {
		return lv{}, nil, disks.Errorf(disks.FailedPrecondition, "pool %s: new volumes would show what deleted ones had: `lvchange --zero y %s` has the thin pool clear its blocks", p.cfg.Name, p.path(p.cfg.Thin))
	}
	least, from := filesystem.Smallest(w.FSType), ""
	if w.From != (disks.Source{}) {
		if from = volume + w.From.Volume; w.From.Snapshot != "" {
			from = snap + w.From.Snapshot
		}
		src, err := p.get(ctx, from)
		switch {
		case err != nil:
			return lv{}, nil, err
		case p.cfg.Thin == "":
			return lv{}, nil, disks.Errorf(disks.Unimplemented, "pool %s has no copies of volumes: they need a thin pool", p.cfg.Name)
		case src.fs != w.FSType:
			return lv{}, nil, disks.Errorf(disks.InvalidArgument, "a copy has the file system of what it is a copy of: %q, not %q", src.fs, w.FSType)
		}
		least = src.size
	}
	size, err := disks.Fit(w.Size, w.Limit, least, s.units)
	if err != nil || size%s.units != 0 {
		return lv{}, nil, errors.Join(err, disks.Errorf(disks.OutOfRange, "volumes of pool %s are multiples of %s", p.cfg.Name, disks.Bytes(s.units)))
	}
	if size > s.free {
		return lv{}, nil, disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, %s are asked for", p.cfg.Name, disks.Bytes(s.free), disks.Bytes(size))
	}
	v := lv{name: name, size: size, fs: w.FSType, from: w.From, owner: w.Owner, created: time.Now().UTC()}
	switch {
	case from != "":
		return v, []string{"-s", "-kn", p.path(from)}, nil
	case p.cfg.Thin != "":
		return v, []string{"-V", strconv.FormatInt(size, 10) + "b", "--thinpool", p.cfg.Thin, p.cfg.Group}, nil
	}
	return v, []string{"-W", "y", "-L", strconv.FormatInt(size, 10) + "b", p.cfg.Group}, nil
}

func (v lv) tags() []string {
	out := []string{"--addtag", own, "--addtag", unready, "--addtag", fresh}
	for tag, value := range map[string]string{tagFS: v.fs, fromVol: v.from.Volume, fromSnap: v.from.Snapshot, tagOwner: v.owner.Cluster, tagClaim: v.owner.Claim} {
		if value != "" {
			out = append(out, "--addtag", tag+value)
		}
	}
	return out
}

func (p *Pool) make(ctx context.Context, v lv, args []string) (err error) {
	p.used.Delete(v.name) // another one had the name
	if err := p.allocate(ctx, v, args); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.remove(context.WithoutCancel(ctx), v.name))
		}
	}()
	if v.from != (disks.Source{}) {
		if strings.HasPrefix(v.name, volume) {
			d, err := p.device(ctx, v.name)
			if err == nil {
				err = errors.Join(filesystem.Part(ctx, v.fs, d.Name()), d.Close())
			}
			if err != nil {
				return err
			}
		}
	} else if err := p.fill(ctx, v); err != nil {
		return err
	}
	_, err = p.lvm(ctx, "lvchange", "--deltag", unready, p.path(v.name))
	return err
}

// allocate makes the logical volume, if there still is room for it: a thin pool would promise more than it has.
func (p *Pool) allocate(ctx context.Context, v lv, args []string) error {
	p.room.Lock()
	defer p.room.Unlock()
	if err := p.mark(ctx); err != nil {
		return err
	}
	s, err := p.look(ctx)
	if err == nil && v.size > s.free {
		err = disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, %s are asked for", p.cfg.Name, disks.Bytes(s.free), disks.Bytes(v.size))
	}
	if err != nil {
		return err
	}
	if _, err = p.lvm(ctx, append(append([]string{"lvcreate", "-y", "-n", v.name}, v.tags()...), args...)...); err != nil || v.from == (disks.Source{}) {
		return err
	}
	if err := p.extend(ctx, v); err != nil { // a copy begins with the size of its source
		return errors.Join(err, p.remove(context.WithoutCancel(ctx), v.name))
	}
	return nil
}

// fill makes the file system, or has raw blocks read as zeros: others' data may be on them.
func (p *Pool) fill(ctx context.Context, v lv) error {
	d, err := p.device(ctx, v.name)
	if err != nil {
		return err
	}
	defer d.Close()
	if v.fs != "" {
		return filesystem.Make(ctx, v.fs, d.Name(), p.cfg.Thin != "")
	}
	const step = 256 << 20
	for at := int64(0); at < v.size && p.cfg.Thin == ""; at += step {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := unix.Fallocate(int(d.Fd()), unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, at, min(step, v.size-at)); err != nil {
			return fmt.Errorf("pool %s: write zeros to %s: %w", p.cfg.Name, v.name, err)
		}
	}
	return nil
}

func (p *Pool) extend(ctx context.Context, v lv) error {
	now, err := p.look(ctx)
	if err != nil {
		return err
	}
	if is, _ := now.find(v.name); is.size >= v.size {
		return nil
	}
	_, err = p.lvm(ctx, "lvextend", "-L", strconv.FormatInt(v.size, 10)+"b", p.path(v.name))
	return err
}

// Delete deletes a volume that nobody uses.
func (p *Pool) Delete(ctx context.Context, name string) error {
	return p.delete(ctx, volume+name, false)
}

// DeleteUntouched deletes a volume that was never opened here. What a person writes to it past noded is not seen.
func (p *Pool) DeleteUntouched(ctx context.Context, name string) error {
	return p.delete(ctx, volume+name, true)
}

// Unsnap deletes a snapshot. Volumes that were made of it stay.
func (p *Pool) Unsnap(ctx context.Context, name string) error { return p.delete(ctx, snap+name, false) }

func (p *Pool) delete(ctx context.Context, name string, untouched bool) error {
	p.jobs.End("", name)
	free, err := p.busy.Take(ctx, "deleted", "", name)
	if err != nil {
		return err
	}
	defer free()
	s, err := p.look(ctx)
	if err != nil {
		return err
	}
	v, ok := s.find(name)
	if !ok || v.foreign {
		return nil
	}
	if untouched && !v.fresh && !v.unready {
		return disks.Errorf(disks.AlreadyExists, "volume %s may have been written to since it was made", strings.TrimPrefix(name, volume))
	}
	if err := p.remove(ctx, name); err != nil {
		return disks.Errorf(disks.FailedPrecondition, "%s is not deleted: %w", name, err)
	}
	return nil
}

// Grow gives a volume more room.
func (p *Pool) Grow(ctx context.Context, name string, size, limit int64) (disks.Volume, error) {
	free, err := p.busy.Take(ctx, "changed", "", volume+name)
	if err != nil {
		return disks.Volume{}, err
	}
	defer free()
	p.room.Lock()
	defer p.room.Unlock()
	s, err := p.look(ctx)
	if err != nil {
		return disks.Volume{}, err
	}
	v, ok := s.find(volume + name)
	if !ok || v.unready {
		return disks.Volume{}, disks.Errorf(disks.NotFound, "pool %s has no volume %s", p.cfg.Name, name)
	}
	if limit > 0 && v.size > limit {
		return v.volume(), disks.Errorf(disks.OutOfRange, "volume %s has %s, and volumes do not shrink", name, disks.Bytes(v.size))
	}
	if v.size >= size {
		return v.volume(), nil
	}
	want, err := disks.Fit(size, limit, 0, s.units)
	if err != nil || want%s.units != 0 {
		return v.volume(), errors.Join(err, disks.Errorf(disks.OutOfRange, "volumes of pool %s are multiples of %s", p.cfg.Name, disks.Bytes(s.units)))
	}
	if want-v.size > s.free {
		return v.volume(), disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, %s are asked for", p.cfg.Name, disks.Bytes(s.free), disks.Bytes(want-v.size))
	}
	v.size = want
	return v.volume(), p.extend(ctx, v)
}

// Snapshots are all that the pool has.
func (p *Pool) Snapshots() (out []disks.Snapshot, err error) {
	s, err := p.look(context.Background())
	for _, v := range s.lvs {
		if !v.unready && !v.foreign && strings.HasPrefix(v.name, snap) {
			out = append(out, v.snapshot())
		}
	}
	return out, err
}

// Snapshot is one of them.
func (p *Pool) Snapshot(name string) (disks.Snapshot, error) {
	v, err := p.get(context.Background(), snap+name)
	return v.snapshot(), err
}

// Snap makes a snapshot. LVM has the file system write out what it has in memory.
func (p *Pool) Snap(ctx context.Context, name, of string) (disks.Snapshot, error) {
	free, err := p.busy.Take(ctx, "made", "", snap+name)
	if err != nil {
		return disks.Snapshot{}, err
	}
	defer free()
	if v, err := p.get(ctx, snap+name); err == nil {
		if v.from.Volume != of {
			err = disks.Errorf(disks.AlreadyExists, "pool %s has a snapshot %s of another volume, %s", p.cfg.Name, name, v.from.Volume)
		}
		return v.snapshot(), err
	}
	src, err := p.get(ctx, volume+of)
	if err != nil {
		return disks.Snapshot{}, err
	}
	v, args, err := p.plan(ctx, snap+name, disks.Wish{Name: name, FSType: src.fs, From: disks.Source{Volume: of}})
	if err != nil {
		return disks.Snapshot{}, err
	}
	return v.snapshot(), p.make(ctx, v, args)
}
