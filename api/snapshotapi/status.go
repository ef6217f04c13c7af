// Package snapshotapi has the settings and the status of the store's snapshots, which a peer's configuration and status include.
package snapshotapi

import (
	"fmt"
	"time"
)

// Kind says why a snapshot was taken. Only those of the schedule are ever deleted.
type Kind string

const (
	// Auto was taken by the schedule.
	Auto Kind = "auto"
	// Manual was asked for.
	Manual Kind = "manual"
)

// File is a snapshot by its name: KIND-TIME-rREVISION-cCLUSTER.db.
type File struct {
	Name     string    `json:"name"`
	Kind     Kind      `json:"kind"`
	Taken    time.Time `json:"taken"` // to the second, UTC
	Revision int64     `json:"revision"`
	// Cluster is the ID of the one that it is of, as ClusterName has it. Names that were
	// given before there were IDs in them say nothing: see Owners.
	Cluster string `json:"cluster,omitempty"`
	Bytes   int64  `json:"bytes"`

	// Stored is when it was written, by the clock of the place where it is.
	Stored time.Time `json:"-"`
}

// Check is the result of reading back the newest snapshot at a location, as a restore would.
type Check struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"` // according to the host's clock
	Keys int64     `json:"keys,omitempty"`
	// Unreadable is how many objects are encrypted by keys that this peer does not have.
	Unreadable int64 `json:"unreadable,omitempty"`
	// Sealed reports whether the snapshot contains the cluster's encrypted CAs.
	Sealed bool   `json:"sealed,omitempty"`
	Error  string `json:"error,omitempty"` // why it could not be read
}

// problem returns an error if the result needs an operator's attention.
func (c *Check) problem(location string) error {
	switch {
	case c == nil:
		return nil
	case c.Error != "":
		return fmt.Errorf("the newest snapshot (%s) could not be read back for verification: %s", location, c.Error)
	case c.Unreadable > 0:
		return fmt.Errorf("%d objects in the snapshot %s (%s) are encrypted by keys that this host does not have: run `controld snapshot verify` for details", c.Unreadable, c.Name, location)
	}
	return nil
}

// PlaceStatus is how the snapshots at one place are.
type PlaceStatus struct {
	Place string `json:"place"` // "directory", "s3", "ssh"
	// Newest is when the newest one was taken, or for another machine, the last that
	// this peer copied there; zero when there is none.
	Newest   time.Time `json:"newest,omitzero"`
	Revision int64     `json:"revision,omitempty"`
	Count    int       `json:"count,omitempty"`
	// Others is how many are there of other clusters; nobody deletes them by itself.
	Others int `json:"others,omitempty"`
	// Error is why the last attempt failed; empty when it did not.
	Error string `json:"error,omitempty"`
	// Late says that none was stored for two intervals: see to it.
	Late bool `json:"late,omitempty"`
	// Ahead is the latest date of a snapshot there that is in the future: a clock is, or
	// was, wrong.
	Ahead time.Time `json:"ahead,omitzero"`
	// Check is what came of reading one back; nil before the first time.
	Check *Check `json:"check,omitempty"`
}

// Problem says what an operator should see to; nil when all is well.
func (p PlaceStatus) Problem() error {
	switch {
	case p.Error != "":
		return fmt.Errorf("the last snapshot was not stored (%s): %s", p.Place, p.Error)
	case p.Late && p.Newest.IsZero():
		return fmt.Errorf("there is no snapshot (%s): see `journalctl -u controld`", p.Place)
	case p.Late:
		return fmt.Errorf("the newest snapshot (%s) is from %s: see `journalctl -u controld`", p.Place, p.Newest.Format(time.RFC3339))
	case p.Check.problem(p.Place) != nil:
		return p.Check.problem(p.Place)
	case !p.Ahead.IsZero():
		return fmt.Errorf("snapshots (%s) are dated up to %s, which is in the future: the clock of this host is behind, or a peer's was ahead when they were taken; check `timedatectl` on each. New snapshots are still taken and will replace these", p.Place, p.Ahead.Format(time.RFC3339))
	}
	return nil
}
