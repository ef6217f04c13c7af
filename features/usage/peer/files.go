package peer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/statefile"
)

// files is the directory in which a peer keeps its state and history. The samples form a ring, so each one is written once
// and none needs to be deleted.
type files string

func (f files) statePath() string { return filepath.Join(string(f), "usage.json") }

func (f files) samplePath(slot int64) string {
	return filepath.Join(string(f), fmt.Sprintf("load-%d.json", slot%samplesPerDay))
}

// readState returns an empty state if there is no usable one.
func (f files) readState() (*state, error) {
	s, err := statefile.Read[state](f.statePath())
	if err != nil || s.Format != format {
		return &state{}, err
	}
	return &s, nil
}

// readHistory returns the readable samples even together with an error.
func (f files) readHistory(now time.Time) (h history, lastErr error) {
	for i := range samplesPerDay {
		s, err := statefile.Read[sample](f.samplePath(slotAt(now) + 1 + i)) // The oldest comes first.
		if err != nil {
			lastErr = err
			continue
		}
		h, _ = h.with(now, s)
	}
	return h, lastErr
}

func (f files) write(s *state, samples []sample) error {
	if err := os.Mkdir(string(f), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	for _, sample := range samples {
		if err := statefile.Write(f.samplePath(slotAt(sample.Time)), sample); err != nil {
			return err
		}
	}
	return statefile.Write(f.statePath(), s)
}
