package status

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// maxNameLookupTime is how long a status waits for the Raft log to be read. A later status gets the result.
const maxNameLookupTime = 500 * time.Millisecond

// loggedNames has the names of the peers from the local Raft log. A restarted peer does not apply that log until a leader
// confirms it, so without a quorum its members have no names. The zero value is ready to use.
type loggedNames struct {
	once    sync.Once
	reading context.Context // ends when names is set, or after maxNameLookupTime
	names   atomic.Pointer[map[raftfsm.PeerID]string]
}

// lookup returns the name of a peer, or "" if it is not known. The log is read only once, because that needs the memory
// of a second store.
func (l *loggedNames) lookup(ctx context.Context, read func(context.Context) (*raftfsm.Offline, error), id raftfsm.PeerID) string {
	l.once.Do(func() {
		reading, done := context.WithTimeout(context.WithoutCancel(ctx), maxNameLookupTime)
		l.reading = reading
		go func() {
			defer done()
			state, err := read(context.WithoutCancel(ctx))
			if err != nil {
				return // The status then names the peers by their IDs.
			}
			names := map[raftfsm.PeerID]string{}
			for _, member := range state.Members {
				names[member.ID] = member.Name
			}
			l.names.Store(&names)
		}()
	})
	<-l.reading.Done()
	if names := l.names.Load(); names != nil {
		return (*names)[id]
	}
	return ""
}
