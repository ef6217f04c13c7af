package controlplane

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/supply"
)

// syncTimeout is how long a request waits for the local store to catch up. It covers an election.
const syncTimeout = 8 * time.Second

// storeSync guards reads of the local store. After a restart the store is empty, or as old as the last Raft snapshot,
// until a leader confirms the log.
type storeSync struct {
	readIndex func(context.Context) error
	synced    atomic.Bool // the store has been current at least once in this process
}

// current returns nil once the local store holds every write that was acknowledged before the call.
func (s *storeSync) current(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if err := s.readIndex(ctx); err != nil {
		return fmt.Errorf("this peer has not caught up with the cluster, or has no quorum (%w): see `controld status`", err)
	}
	s.synced.Store(true)
	return nil
}

// loaded is like current, but accepts a store that has been current since the process started. It is for diagnostic
// reads, which must keep working when the quorum is lost.
func (s *storeSync) loaded(ctx context.Context) error {
	if s.synced.Load() {
		return nil
	}
	return s.current(ctx)
}

// unguardedRoutes are the admin routes that storeSync.guard lets through.
var unguardedRoutes = map[string]bool{
	// These report or change the state of Raft itself, and are needed when there is no quorum.
	"/v1/status": true, "/v1/step-down": true, "/v1/agree": true, "/v1/follow": true,
	// These go through the Kubernetes API, which starts only when the store has caught up.
	"/v1/why": true, "/v1/token": true, "/v1/applications": true,
	// These make their own check, so that they can offer a local result.
	"/v1/snapshots": true, "/v1/certificates": true,
}

// guard applies the checks to the admin socket: reads need a loaded store, and changes a current one. New routes are
// guarded unless they are added to unguardedRoutes.
func (s *storeSync) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		isSupply := strings.HasPrefix(r.URL.Path, supply.Path)
		switch {
		case unguardedRoutes[r.URL.Path]:
		case r.Method == http.MethodGet, isSupply: // the supply gets a read index before it changes its catalog
			err = s.loaded(r.Context())
		default:
			err = s.current(r.Context())
		}
		switch {
		case err == nil:
			next.ServeHTTP(w, r)
		case isSupply: // its client expects plain text
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		default:
			peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		}
	})
}
