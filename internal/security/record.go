package security

import (
	"encoding/json"
	"fmt"
)

// Format is the newest format of Record that this release reads, and the one that it writes. See docs/store.md.
const Format = 1

// Record is the form of the settings in the store, in a daemon's file, and at Path.
type Record struct {
	Format int `json:"format"`
	Settings
	// PeersPending is set only in responses at Path. It tells a running node not to restart before the peers have.
	PeersPending bool `json:"peersPending,omitempty"`
}

// NewRecord returns a record in the current format.
func NewRecord(s Settings) Record { return Record{Format: Format, Settings: s} }

// Decode parses a record. It rejects a later format, which may require protections that this release lacks.
func Decode(b []byte) (Record, error) {
	var r Record
	if err := json.Unmarshal(b, &r); err != nil {
		return Record{}, err
	}
	if r.Format > Format {
		return Record{}, fmt.Errorf("the settings have format %d, but this release reads only format %d: upgrade this host", r.Format, Format)
	}
	if err := r.Validate(); err != nil {
		return Record{}, err
	}
	return r, nil
}
