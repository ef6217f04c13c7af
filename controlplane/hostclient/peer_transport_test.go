package hostclient

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleTimeoutConn_WaitsForItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		defer server.Close()
		started := time.Now()
		_, err := idleTimeoutConn{client, time.Hour}.Read(make([]byte, 1))
		if waited := time.Since(started); !errors.Is(err, os.ErrDeadlineExceeded) || waited != time.Hour {
			t.Errorf("got %v after %v, want a timeout after an hour", err, waited)
		}
	})
}
