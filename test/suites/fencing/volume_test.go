//go:build cluster

package fencing

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
	"github.com/tripod-cluster/tripod/test/suites/fencing/internal/storage"
)

// sharedVolume is a directory that the test process serves on the fleet's switch.
type sharedVolume struct {
	storage.History
	address *net.TCPAddr
}

func startSharedVolume(t *testing.T) *sharedVolume {
	root, err := os.OpenRoot(t.TempDir())
	testbed.Must(t, err)
	listener, err := bed.Cluster().Listen()
	testbed.Must(t, err)
	v := &sharedVolume{address: listener.Addr().(*net.TCPAddr)}
	inBackground(t, func(ctx context.Context) {
		defer root.Close()
		if err := storage.Serve(ctx, listener, root, &v.History); err != nil {
			t.Errorf("storage server: %v", err)
		}
	})
	return v
}

// pendingData returns how many bytes the host's kernel still wants to deliver to the storage server, and the time until
// its next attempt. It includes the sockets of processes that have exited.
func (v *sharedVolume) pendingData(t *testing.T, h testbed.Host) (bytes int, nextAttempt time.Duration) {
	t.Helper()
	const clockTick = 10 * time.Millisecond
	for line := range strings.Lines(h.Run(t, "cat /proc/net/tcp")) {
		columns := strings.Fields(line)
		if !strings.HasSuffix(columns[2], fmt.Sprintf(":%04X", v.address.Port)) {
			continue
		}
		var sendQueue, receiveQueue, timer, ticks int
		_, err := fmt.Sscanf(columns[4]+" "+columns[5], "%x:%x %x:%x", &sendQueue, &receiveQueue, &timer, &ticks)
		testbed.Must(t, err)
		if sendQueue > 0 {
			bytes += sendQueue
			nextAttempt = max(nextAttempt, time.Duration(ticks)*clockTick)
		}
	}
	return bytes, nextAttempt
}

// waitForNoPendingData waits until the host has either discarded or delivered its writes. Until then, the checker could
// miss a write that TCP retransmits later.
func (v *sharedVolume) waitForNoPendingData(t *testing.T, h testbed.Host) {
	t.Helper()
	testbed.Await(t, h.Name()+" has no data for the storage server", func() error {
		if bytes, _ := v.pendingData(t, h); bytes > 0 {
			return fmt.Errorf("got %d bytes", bytes)
		}
		return nil
	})
}
