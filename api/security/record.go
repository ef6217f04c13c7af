package security

import (
	"encoding/json"
	"fmt"
)

// Format is the newest format of Record that this release reads, and the one that it writes. See docs/develop/stored-formats.md.
const Format = 1

// Record is the form of the settings in the store, in a daemon's file, and at Path.
type Record struct {
	Format int `json:"format"`
	Settings
	// PeersPending is set only in messages to nodes. It tells a running node not to restart before the peers have.
	PeersPending bool `json:"peersPending,omitempty"`
}

// NewRecord returns a record in the current format.
func NewRecord(s Settings) Record { return Record{Format: Format, Settings: s} }

// Decode parses a record. It rejects one that this release does not support.
func Decode(b []byte) (Record, error) {
	var r Record
	if err := json.Unmarshal(b, &r); err != nil {
		return Record{}, err
	}
	if err := r.CheckSupported(); err != nil {
		return Record{}, err
	}
	return r, nil
}

// CheckSupported rejects unknown values and a later format, which may require protections that this release lacks.
func (r Record) CheckSupported() error {
	if r.Format > Format {
		return fmt.Errorf("the settings have format %d, but this release reads only format %d: upgrade this host", r.Format, Format)
	}
	return r.Validate()
}
