package agentapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ErrNotRunning means that nothing listens on the agent's socket. The lease may still be armed.
var ErrNotRunning = errors.New("the fencing agent is not running")

// StartService asks systemd to start the agent, and does not wait for it. It does nothing if the agent is running, and
// fails while the agent or the host is being stopped.
func StartService(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, "systemctl", "start", "--no-block", "--job-mode=fail", Unit).CombinedOutput(); err != nil {
		return fmt.Errorf("start %s: %w: %s", Unit, err, bytes.TrimSpace(out))
	}
	return nil
}

// Client calls the agent. It is safe for concurrent use.
type Client struct{ socket hostapi.Socket }

// NewClient returns a client for the agent at a socket, which is normally Socket.
func NewClient(socket string) *Client {
	return &Client{hostapi.Socket{Path: socket, Daemon: "the fencing agent", NotRunning: ErrNotRunning, Timeout: 30 * time.Second}}
}

// Status returns the agent's status. If version is that of the current status, it waits for a change for some time.
func (c *Client) Status(ctx context.Context, version string) (Status, error) {
	return nameAgent(hostapi.Call(ctx, c.socket, StatusRoute, StatusRequest{Version: version}))
}

// SetWorkloads replaces the list of pods. When it succeeds, the packet filter covers them. Calls must not overlap.
func (c *Client) SetWorkloads(ctx context.Context, w Workloads) (Status, error) {
	return nameAgent(hostapi.Call(ctx, c.socket, WorkloadsRoute, w))
}

// ReportCleanup reports the progress of a cleanup. The agent ignores a report about another lease.
func (c *Client) ReportCleanup(ctx context.Context, r CleanupReport) (Status, error) {
	return nameAgent(hostapi.Call(ctx, c.socket, CleanupRoute, r))
}

// ForceRelease lets the fenced pods run without a lease until the control plane answers again.
func (c *Client) ForceRelease(ctx context.Context) (Status, error) {
	return nameAgent(hostapi.Call(ctx, c.socket, ReleaseRoute, hostapi.None{}))
}

// nameAgent adds the source to an error that the agent has reported.
func nameAgent(status Status, err error) (Status, error) {
	if _, reported := errors.AsType[*hostapi.StatusError](err); reported {
		err = fmt.Errorf("fencing agent: %w", err)
	}
	return status, err
}
