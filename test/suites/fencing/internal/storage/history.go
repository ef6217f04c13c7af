package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// ErrTwoWriters means that a client wrote to the volume after another client had mounted it.
var ErrTwoWriters = errors.New("two clients used the volume at once")

// Mount is the record of one client connection.
type Mount struct {
	// Client is the client's address and port.
	Client  string
	Started time.Time
	// Writes counts the requests to change data or metadata, including those that failed.
	Writes    int
	LastWrite time.Time
}

// History records who wrote to a volume, and when. It is safe for concurrent use.
type History struct {
	mu        sync.Mutex
	mounts    []Mount
	violation error
}

// addMount records a new connection and returns its index.
func (h *History) addMount(client string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mounts = append(h.mounts, Mount{Client: client, Started: time.Now()})
	return len(h.mounts) - 1
}

func (h *History) addWrite(index int, path string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	mount := &h.mounts[index]
	mount.Writes++
	mount.LastWrite = time.Now()
	if index+1 < len(h.mounts) && h.violation == nil {
		next := h.mounts[index+1]
		h.violation = fmt.Errorf("%w: %s wrote to %s %v after %s had mounted the volume",
			ErrTwoWriters, mount.Client, path, mount.LastWrite.Sub(next.Started).Round(time.Millisecond), next.Client)
	}
}

// Mounts returns all connections so far, oldest first.
func (h *History) Mounts() []Mount {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.mounts)
}

// Check returns the first violation, which wraps ErrTwoWriters, or nil. The newer client need not have written yet,
// because a late write also invalidates what that client has read.
func (h *History) Check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.violation
}
