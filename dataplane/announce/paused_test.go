package announce

import (
	"context"
	"log/slog"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netns"
)

// blockingLogWriter blocks the holder right after it has acquired the address, for longer than the address's lifetime. It
// cancels the holder's context at the next log message.
type blockingLogWriter struct {
	logBuffer
	cancelLeadership context.CancelFunc
}

func (l *blockingLogWriter) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "virtual IP acquired") {
		<-time.After(Lifetime + renewInterval)
	} else {
		l.cancelLeadership()
	}
	return l.logBuffer.Write(p)
}

func TestHold_PausedWhileAnotherPeerTookOver(t *testing.T) {
	t.Parallel()
	forEachFamily(t, "192.0.2.2", "2001:db8::2", func(t *testing.T, addr string, self, _ netns.NsHandle) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		log := &blockingLogWriter{cancelLeadership: cancel}
		done := make(chan error, 1)
		go func() {
			runtime.LockOSThread()
			err := netns.Set(self)
			if err == nil {
				err = New(netip.MustParseAddr(addr), slog.New(slog.NewTextHandler(log, nil))).Hold(ctx)
			}
			done <- err
		}()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if got := log.String(); strings.Contains(got, "another machine") || !strings.Contains(got, "expired") {
			t.Errorf("got the log %q, want the expiry and no complaint about another machine", got)
		}
	})
}
