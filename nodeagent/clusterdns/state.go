package clusterdns

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// keepEvery is how often a state that changed is written while the server runs; it
// also is at the end.
const keepEvery = 5 * time.Minute

// load takes in the state that an earlier server kept.
func (s *Server) load() {
	if s.cfg.StateFile == "" {
		return
	}
	b, err := os.ReadFile(s.cfg.StateFile)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var list []*Service
	if err == nil {
		err = json.Unmarshal(b, &list)
	}
	if err != nil {
		s.log.Warn("cluster DNS: cannot read the saved records; waiting for the list of Services", "file", s.cfg.StateFile, "err", err)
		return
	}
	s.Restore(append([]*Service{}, list...)) // The file has null if there are no Services.
	s.written = s.zone.changes
}

// Restore replaces the saved records with those of another server, and does nothing if list is nil. Ready forgets the
// Services that Update has not confirmed. Call Restore before Run and Update.
func (s *Server) Restore(list []*Service) {
	if list == nil {
		return
	}
	for key := range s.loaded {
		s.zone.Remove(key[0], key[1])
	}
	s.loaded = map[[2]string]bool{}
	for _, v := range list {
		s.zone.Set(v)
		s.loaded[[2]string{v.Namespace, v.Name}] = true
	}
	s.know()
}

// Records returns the records of all Services, or nil if they are not known yet. The caller must not modify a Service.
func (s *Server) Records() []*Service {
	select {
	case <-s.known:
		list, _ := s.zone.all()
		return append([]*Service{}, list...)
	default:
		return nil
	}
}

// Changes returns a number that increases whenever the records change.
func (s *Server) Changes() uint64 {
	s.zone.mu.RLock()
	defer s.zone.mu.RUnlock()
	return s.zone.changes
}

// keep writes the state now and then, and when ctx ends.
func (s *Server) keep(ctx context.Context) {
	if s.cfg.StateFile == "" {
		return
	}
	tick := time.NewTicker(keepEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
		list, changes := s.zone.all()
		if changes == s.written {
			continue
		}
		b, err := json.Marshal(list)
		if err == nil {
			err = pki.WriteFile(s.cfg.StateFile, b, 0o600)
		}
		if err != nil {
			s.log.Warn("cluster DNS: cannot save the records for the next start", "err", fmt.Errorf("write %s: %w", s.cfg.StateFile, err))
			continue
		}
		s.written = changes
	}
}
