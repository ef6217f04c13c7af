//go:build system

package etcdsuite

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// lockedBuffer takes a process's output while it is read.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// await returns when text was written.
func (b *lockedBuffer) await(t *testing.T, text string) {
	t.Helper()
	poll.UntilNoError(t, 2*time.Minute, "the output", func() error {
		if got := b.String(); !strings.Contains(got, text) {
			return fmt.Errorf("got %q, want %q in it", got, text)
		}
		return nil
	})
}
