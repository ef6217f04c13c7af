package daemon

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var (
	// Every other path returns the status.
	statusRoute = hostapi.Define[hostapi.None, Status](hostapi.Spec{
		Path: "/", Listener: hostapi.NodeSocket,
		MaxResponseBytes: 1 << 20,
	})
	connectionRoute = hostapi.Define[connectionQuery, Connection](hostapi.Spec{
		Path: "/connection", Listener: hostapi.NodeSocket,
		MaxResponseBytes: 1 << 20, Errors: hostapi.ErrorFormat{PlainText: true, Status: func(error) int { return http.StatusBadRequest }},
	})
)

type connectionQuery struct {
	From string `query:"from"`
	To   string `query:"to"`
}

var localDaemon = hostapi.Socket{Path: StatusSocket, Daemon: "noded", Timeout: 10 * time.Second}

// IsNotRunning reports whether an error of GetStatus or AskConnection shows that no noded runs. A timeout does not.
func IsNotRunning(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

// GetStatus returns the status of the noded that runs on this host.
func GetStatus(ctx context.Context) (Status, error) {
	return hostapi.Call(ctx, localDaemon, statusRoute, hostapi.None{})
}

// AskConnection asks the local noded whether the network policies allow a connection, and why.
func AskConnection(ctx context.Context, from, to string) (Connection, error) {
	return hostapi.Call(ctx, localDaemon, connectionRoute, connectionQuery{From: from, To: to})
}
