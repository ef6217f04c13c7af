package onsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

// These limit how long one host delays a command: if it is down, if its disk hangs, and if it lists its files slowly.
const (
	answerTimeout  = 8 * time.Second
	readTimeout    = 45 * time.Second
	measureTimeout = 5 * time.Minute
)

// Host can hold a copy.
type Host struct {
	Name string
	// Node is the name of the node on this host, if there is one.
	Node     string
	IsWorker bool
	Store    destination.HostStore
	// Position is 1 for the host that last had the primary copy, higher for those that had other copies, and otherwise 0.
	Position int
}

// Copy is what a survey has found on a host.
type Copy struct {
	Host
	Space sitebackup.DiskSpace
	// Marker has no ID if the host has no copy.
	Marker sitebackup.Marker
	// Sets has the sets with an authentic manifest, newest first.
	Sets []sitebackup.SetInfo
	// isCurrent is set if the cluster that runs now has written one of the sets.
	isCurrent bool
	// Bytes is set by Measure.
	Bytes int64
	// Err is the reason why the host cannot be used.
	Err error
}

// PasswordFunc returns the site password of a marker, or an error if that belongs to another cluster.
type PasswordFunc func(sitebackup.Marker) (sitebackup.Secret, error)

// Survey has one entry for each host.
type Survey []*Copy

// Inspect reads the copies of the hosts in parallel. cluster is the ID of the cluster that asks.
func Inspect(ctx context.Context, hosts []Host, cluster string, password PasswordFunc) Survey {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	s := Survey(health.Map(hosts, func(h Host) *Copy {
		c := &Copy{Host: h}
		c.Err = c.read(ctx, password)
		c.isCurrent = slices.ContainsFunc(c.Sets, func(set sitebackup.SetInfo) bool { return set.Cluster == cluster })
		return c
	}))
	// A worker must not be able to delete the peers' sets by presenting only a newer one.
	if ofPeers := s.where(func(c *Copy) bool { return !c.IsWorker }).Primary(); ofPeers != nil {
		for _, c := range s.where(func(c *Copy) bool { return c.IsWorker && c.isAheadOf(ofPeers) }) {
			if slices.ContainsFunc(ofPeers.Sets, func(set sitebackup.SetInfo) bool { return !c.Has(set.ID) }) {
				c.Err = c.foreignError()
			}
		}
	}
	primary := s.Primary()
	for _, c := range s.where((*Copy).exists) {
		if c.Marker.ID != primary.Marker.ID || c.hasDivergedFrom(primary) {
			c.Err = c.foreignError()
		}
	}
	return s
}

// hasDivergedFrom reports whether the copy has a set that the primary one cannot have deleted, because it never had it.
func (c *Copy) hasDivergedFrom(primary *Copy) bool {
	return c.isAheadOf(primary) || slices.ContainsFunc(c.Sets, func(own sitebackup.SetInfo) bool {
		return !primary.Has(own.ID) && slices.ContainsFunc(primary.Sets, func(other sitebackup.SetInfo) bool { return other.Sequence == own.Sequence })
	})
}

func (c *Copy) read(ctx context.Context, password PasswordFunc) (err error) {
	asking, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if c.Space, err = c.Store.Space(asking); err != nil {
		return fmt.Errorf("%s does not answer: %w", c.Name, err)
	}
	marker, err := catalog.ReadMarkerOrCopy(ctx, c.Store)
	if errors.Is(err, catalog.ErrNotInitialized) {
		return nil
	}
	if err != nil {
		return err
	}
	secret, err := password(marker)
	if err != nil {
		return c.foreignError()
	}
	sets, err := catalog.Catalog{Store: c.Store, Password: secret}.Sets(ctx)
	if err != nil {
		return err
	}
	c.Marker, c.Sets = marker, slices.DeleteFunc(sets, func(set sitebackup.SetInfo) bool { return set.Format == 0 })
	return nil
}

func (c *Copy) foreignError() error {
	daemon := "controld"
	if c.IsWorker {
		daemon = "noded"
	}
	return fmt.Errorf("%s has backups of another cluster, or from a time when it was cut off: move the directory %s out of the state directory of %s there (/var/lib/%[3]s by default), or delete it",
		c.Name, sitebackup.OnSiteDir, daemon)
}

func (c *Copy) exists() bool { return c.Err == nil && c.Marker.ID != "" }

func (c *Copy) sequence() int64 {
	if len(c.Sets) == 0 {
		return 0
	}
	return c.Sets[0].Sequence
}

// isAheadOf reports whether the copy has a newer set than the other.
func (c *Copy) isAheadOf(other *Copy) bool { return c.exists() && c.sequence() > other.sequence() }

// Limit is the size to which the copy may grow. It is exact after Measure.
func (c *Copy) Limit() int64 { return c.Space.Limit(c.Bytes) }

// Has reports whether the copy has a set.
func (c *Copy) Has(id string) bool {
	return c.Err == nil && slices.ContainsFunc(c.Sets, func(set sitebackup.SetInfo) bool { return set.ID == id })
}

// Measure sets the size of each copy, and reads the free space again. It lists all their files.
func (s Survey) Measure(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	health.Map(s, func(c *Copy) error {
		if c.Err == nil {
			c.Space, c.Err = c.Store.Space(ctx)
		}
		if c.exists() {
			c.Bytes, c.Err = sizeOf(ctx, c.Store)
		}
		return c.Err
	})
}

func sizeOf(ctx context.Context, s sitebackup.ObjectStore) (bytes int64, _ error) {
	err := s.List(ctx, "", func(o sitebackup.Object) error {
		bytes += o.Bytes
		return nil
	})
	return bytes, err
}

func (s Survey) where(matches func(*Copy) bool) Survey {
	return slices.DeleteFunc(slices.Clone(s), func(c *Copy) bool { return !matches(c) })
}

// preferTrue orders the entry for which a condition holds first.
func preferTrue(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// Primary returns the copy with the newest set, or nil if no host that has answered has a copy. Among equal copies, the
// role moves only to one with twice the space.
func (s Survey) Primary() *Copy {
	copies := s.where((*Copy).exists)
	if len(copies) == 0 {
		return nil
	}
	weight := func(c *Copy) int64 {
		if c.Position == 1 {
			return 2 * c.Space.Limit(0)
		}
		return c.Space.Limit(0)
	}
	return slices.MinFunc(copies, func(a, b *Copy) int {
		return cmp.Or(preferTrue(a.isCurrent, b.isCurrent), cmp.Compare(b.sequence(), a.sequence()), preferTrue(!a.IsWorker, !b.IsWorker),
			cmp.Compare(weight(b), weight(a)), preferTrue(a.Position == 1, b.Position == 1), cmp.Compare(a.Name, b.Name))
	})
}

// roomiest prefers a peer, because a worker runs less trusted code. An existing copy moves only for twice the space.
func (s Survey) roomiest() *Copy {
	if len(s) == 0 {
		return nil
	}
	weight := func(c *Copy) int64 {
		if c.exists() {
			return 2 * c.Limit()
		}
		return c.Limit()
	}
	return slices.MinFunc(s, func(a, b *Copy) int {
		return cmp.Or(preferTrue(!a.IsWorker, !b.IsWorker), cmp.Compare(weight(b), weight(a)), cmp.Compare(a.Name, b.Name))
	})
}

// FirstHost returns the host for the first copy of a site that has none.
func (s Survey) FirstHost() (*Copy, error) {
	usable := s.where(func(c *Copy) bool { return c.Err == nil })
	switch {
	case len(s) < 2:
		return nil, ErrOneHost
	case len(usable) < 2:
		return nil, fmt.Errorf("the default backup needs two hosts, but %w", s.errors())
	}
	return usable.roomiest(), nil
}

// ErrOneHost means that no copy can be on another host.
var ErrOneHost = errors.New("the site has only one host and no backup destination: add a host, or set backupDirectory, backupS3 or backupSSH in controld.yaml")

// Missing returns the reason why there is no primary copy.
func (s Survey) Missing() error {
	lost := s.where(func(c *Copy) bool { return c.Err != nil && c.Position > 0 })
	if len(lost) == 0 {
		return sitebackup.ErrNoOnSiteBackups
	}
	return fmt.Errorf("no host with the backups can be read: %w", lost.errors())
}

// errors does not wrap the errors, so that they do not look like those of the destination.
func (s Survey) errors() (err error) {
	for _, c := range s {
		if c.Err != nil && err == nil {
			err = errors.New(c.Err.Error())
		} else if c.Err != nil {
			err = fmt.Errorf("%v, and %v", err, c.Err)
		}
	}
	return err
}

// Second returns the host for the second copy. It must be called after Measure.
func (s Survey) Second(primary *Copy) (*Copy, error) {
	others := s.where(func(c *Copy) bool { return c != primary && (c.Node == "" || c.Node != primary.Node) })
	usable := others.where(func(c *Copy) bool { return c.Err == nil })
	// A copy that has outgrown its host stays, so that old sets are given up for it. A new one must have room to grow.
	if second := usable.where(func(c *Copy) bool { return c.exists() || c.Limit() > primary.Bytes+primary.Bytes/2 }).roomiest(); second != nil {
		return second, nil
	}
	switch {
	case len(usable) > 0:
		return nil, fmt.Errorf("no other host has room for them: free some space on %s, or configure a destination", usable.roomiest().Name)
	case len(others) > 0:
		return nil, others.errors()
	}
	return nil, ErrOneHost
}

// HasElsewhere reports whether a host other than that of the given node has a set.
func (s Survey) HasElsewhere(id, node string) bool {
	return slices.ContainsFunc(s, func(c *Copy) bool { return c.Has(id) && c.Node != node })
}

// Status describes the copies, the primary first. It includes the hosts that had a copy and cannot be read.
func (s Survey) Status() (all []sitebackup.CopyStatus) {
	primary := s.Primary()
	copies := s.where(func(c *Copy) bool { return c.exists() || c.Err != nil && c.Position > 0 })
	slices.SortStableFunc(copies, func(a, b *Copy) int { return preferTrue(a == primary, b == primary) })
	for _, c := range copies {
		status := sitebackup.CopyStatus{Host: c.Name, IsWorker: c.IsWorker}
		if c.Err != nil {
			status.Error = health.Truncate(c.Err.Error(), 500)
		} else {
			status.Bytes, status.LimitBytes = c.Bytes, c.Limit()
		}
		if c.Err == nil && len(c.Sets) > 0 {
			status.NewestSet = c.Sets[0].ID
		}
		all = append(all, status)
	}
	return all
}

// EraseIf erases the copies for which unneeded returns true.
func (s Survey) EraseIf(ctx context.Context, unneeded func(*Copy) bool) (errs error) {
	for _, c := range s.where((*Copy).exists).where(unneeded) {
		if err := erase(ctx, c.Store); err != nil {
			errs = errors.Join(errs, fmt.Errorf("erase the old copy on %s: %w", c.Name, err))
		}
	}
	return errs
}
