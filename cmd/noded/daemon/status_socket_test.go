package daemon

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestIsNotRunning_IsFalseForADaemonThatDoesNotAnswer(t *testing.T) {
	socket := hostapi.Socket{Path: filepath.Join(t.TempDir(), "socket"), Daemon: "noded", Timeout: 50 * time.Millisecond}
	if _, err := hostapi.Call(t.Context(), hostapi.Socket{Path: socket.Path}, statusRoute, hostapi.None{}); !IsNotRunning(err) {
		t.Errorf("without a socket: got %v, want an error that says that noded is not running", err)
	}
	listener, err := net.Listen("unix", socket.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if _, err := hostapi.Call(t.Context(), socket, statusRoute, hostapi.None{}); err == nil || IsNotRunning(err) {
		t.Errorf("with a silent daemon: got %v, want a timeout that is no outage", err)
	}
}
