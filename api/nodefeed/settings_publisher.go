package nodefeed

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"
)

const (
	// settingsReadPause lets many new streams and changes share one read.
	settingsReadPause = 500 * time.Millisecond
	// settingsResyncInterval covers changes outside the store, such as those of Raft's members.
	settingsResyncInterval = 30 * time.Second
	settingsReadTimeout    = 10 * time.Second
	// failedReadsBeforeWarning is more than an election or the adoption of a new CA causes.
	failedReadsBeforeWarning = 30
)

// encodedSettings is one version of the Settings. All streams share it.
type encodedSettings struct {
	digest uint64
	frame  []byte
}

// PublishSettings sends the settings to the nodes until ctx is cancelled. read returns them from the local store. With an
// error, it still returns the fields that it could read. changes signals that they may have changed.
func (s *Server) PublishSettings(ctx context.Context, read func(context.Context) (Settings, error), changes <-chan struct{}, log *slog.Logger) {
	for failures := 0; ; {
		err := s.publishSettingsOnce(ctx, read)
		select {
		case <-ctx.Done():
			return
		case <-time.After(settingsReadPause):
		}
		if err != nil {
			if failures++; failures == failedReadsBeforeWarning {
				log.Warn("cannot send the cluster's settings to the nodes; retrying", "error", err)
			}
			continue
		}
		failures = 0
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-s.subscribed:
		case <-time.After(settingsResyncInterval):
		}
	}
}

// publishSettingsOnce makes a linearizable read, and offers the result only to the streams that were open before it. The
// result is therefore at least as new as anything that those nodes have from another peer.
func (s *Server) publishSettingsOnce(ctx context.Context, read func(context.Context) (Settings, error)) error {
	subscribers := s.subscribers()
	if len(subscribers) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, settingsReadTimeout)
	defer cancel()
	if err := s.store.ReadIndex(ctx); err != nil {
		return err
	}
	settings, readErr := read(ctx)
	payload, err := json.Marshal(settings)
	if err != nil {
		return errors.Join(readErr, err)
	}
	sum := sha256.Sum256(payload)
	digest := binary.BigEndian.Uint64(sum[:])
	encoded := &encodedSettings{digest, appendFrame(nil, frameSettings, 0, digest, payload)}
	for _, stream := range subscribers {
		if previous := stream.settings.Swap(encoded); previous == nil || previous.digest != digest {
			signal(stream.changed)
		}
	}
	return readErr
}

// SetReady tells the nodes whether this peer's /readyz succeeds.
func (s *Server) SetReady(ready bool) {
	if s.ready.Swap(ready) == ready {
		return
	}
	for _, stream := range s.subscribers() {
		signal(stream.changed)
	}
}

// subscribers returns the open streams.
func (s *Server) subscribers() []*Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.streams))
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
