// Package joinclock sets a joining host's clock to the cluster's time, with the operator's consent.
package joinclock

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// FlagUsage describes the --set-clock flag of the join commands.
const FlagUsage = "if this host's clock is more than a minute off, set it to the cluster's time without asking"

// requestTimeout also limits the error that a delayed response can cause.
const requestTimeout = 10 * time.Second

// Options say how the operator gives consent.
type Options struct {
	SetClock bool                       // the value of --set-clock
	Ask      func(question string) bool // nil if nobody can answer
	Out      io.Writer
}

// Offer sets the clock if it differs too much from the cluster's and the operator agrees, and reports whether it did.
// line is TOKEN@HOST. If the cluster cannot be reached or authenticated, Offer does nothing, and the join reports why.
func Offer(ctx context.Context, line string, o Options) (bool, error) {
	if !o.SetClock && o.Ask == nil {
		return false, nil
	}
	return o.offer(ctx, line, preflight.Clock().Status == health.StatusOK, stepClock)
}

func (o Options) offer(ctx context.Context, line string, synchronized bool, step func(context.Context, time.Time) error) (bool, error) {
	server, clusterNow, err := clusterClock(ctx, line)
	if err != nil {
		return false, nil //nolint:nilerr // The join explains a bad token or an unreachable cluster.
	}
	check := preflight.ClockOffset(time.Now(), clusterNow(), server)
	if check.Status == health.StatusOK {
		return false, nil
	}
	if synchronized {
		refusal := fmt.Errorf("%s, but a time service synchronizes this host and would undo a change: check `timedatectl` here and on the peers, and correct the wrong side", check.Message)
		if o.SetClock {
			return false, refusal
		}
		// The join decides whether the offset is an error. On a host that has already joined, it is not.
		fmt.Fprintln(o.Out, "warning:", refusal)
		return false, nil
	}
	fmt.Fprintln(o.Out, check.Message)
	if !o.SetClock && !o.Ask("Set this host's clock to the cluster's time?") {
		return false, ctx.Err()
	}
	if err := step(ctx, clusterNow()); err != nil {
		return false, fmt.Errorf("set the clock: %w: run this as root, or in a container, set the clock of its machine", err)
	}
	fmt.Fprintln(o.Out, "set the clock to", clusterNow().UTC().Format(time.RFC3339))
	return true, nil
}

// clusterClock returns a clock that is within a second of the server's. The server's certificate must come from the
// token's CA and be valid at the time that the server reports, because the local time says nothing.
func clusterClock(ctx context.Context, line string) (server string, now func() time.Time, err error) {
	token, server, err := jointoken.Parse(line)
	if err != nil {
		return "", nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if token, err = jointoken.Resolve(ctx, token, server, nil); err != nil {
		return "", nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+server+"/livez", nil)
	if err != nil {
		return "", nil, err
	}
	// The request has no secret, and the connection is verified below.
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{ServerName: pki.ServerName, InsecureSkipVerify: true}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", nil, err
	}
	received := time.Now()
	defer response.Body.Close()
	date, err := http.ParseTime(response.Header.Get("Date"))
	if err != nil {
		return "", nil, err
	}
	if err := pki.VerifyPinnedAt(*response.TLS, token.CAHash, date); err != nil {
		return "", nil, err
	}
	// The header is rounded down to whole seconds.
	return server, func() time.Time { return date.Add(time.Second/2 + time.Since(received)) }, nil
}

func stepClock(ctx context.Context, to time.Time) error {
	value := unix.NsecToTimeval(to.UnixNano())
	if err := unix.Settimeofday(&value); err != nil {
		return err
	}
	// Not every host has hwclock. The kernel also sets the hardware clock once chrony has synchronized.
	_, _ = hosttool.Tool{Name: "hwclock"}.Run(ctx, "--systohc")
	return nil
}
