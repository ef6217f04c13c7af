package peers

import (
	"context"
	"io"
	"net/http"
)

// checkPeriodically is like Check, but first asks over the existing connection. A TLS handshake from every node in every
// period would be a large part of an idle peer's work.
func (c *Client) checkPeriodically(ctx context.Context) {
	if c.skipCheck != nil && c.skipCheck(c.skippedChecks) {
		c.skippedChecks++
		return
	}
	c.skippedChecks = 0
	if len(c.set.InUse()) != 1 || !c.readyOverSharedConnection(ctx) {
		c.Check(ctx)
	}
}

func (c *Client) readyOverSharedConnection(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+ServerName+"/readyz", nil)
	if err != nil {
		return false
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10))
	return resp.StatusCode == http.StatusOK
}
