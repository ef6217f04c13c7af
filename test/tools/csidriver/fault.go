package csidriver

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Fault is a failure to inject into one call.
type Fault string

const (
	Hang     Fault = "hang"      // the call does nothing and blocks until the caller cancels
	Stuck    Fault = "stuck"     // the call executes and then blocks until the caller cancels
	Late     Fault = "late"      // the call executes after the caller has cancelled, and before any later call
	Slow     Fault = "slow"      // the call executes and responds after Answer
	DieFirst Fault = "die-first" // the driver crashes before it executes the call
	DieAfter Fault = "die-after" // the driver crashes after it executes the call, before it responds
	// Any other fault is the name of a gRPC code to return, such as Internal. With the prefix "+" the call executes
	// first.
)

// Fail injects a fault into the next call of a CSI method. Writing the fault's name to faults/METHOD has the same
// effect.
func (d *Driver) Fail(method string, f Fault) error {
	return os.WriteFile(filepath.Join(d.cfg.Dir, "faults", method), []byte(f), 0o644)
}

func (d *Driver) hangReleaseFilePath(method string) string {
	return filepath.Join(d.cfg.Dir, "faults", method+".answer")
}

// Answer releases the response of a call that the Slow fault is blocking.
func (d *Driver) Answer(method string) error {
	return os.WriteFile(d.hangReleaseFilePath(method), nil, 0o644)
}

// takeFault returns and clears the pending fault for a method, or "" if there is none.
func (d *Driver) takeFault(method string) Fault {
	path := filepath.Join(d.cfg.Dir, "faults", method)
	b, err := os.ReadFile(path)
	if err != nil || os.Remove(path) != nil {
		return ""
	}
	return Fault(strings.TrimSpace(string(b)))
}

// recordCompletion records when a call completed. It ignores errors, because a call can outlive its test's directory.
func (d *Driver) recordCompletion(method, volume string) {
	f, err := os.OpenFile(filepath.Join(d.cfg.Dir, "done"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return
	}
	defer f.Close()
	fmt.Fprintf(f, "%d %s %s\n", time.Now().UnixNano(), method, volume) // a single write, so concurrent lines do not interleave
}

// intercept records each call and injects its pending fault.
func (d *Driver) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	method := info.FullMethod[strings.LastIndex(info.FullMethod, "/")+1:]
	if r, ok := req.(interface{ GetVolumeId() string }); ok {
		d.appendLine("calls", "%s %s", method, r.GetVolumeId())
	}
	d.recordMu.Lock()
	d.lastRequestByMethod[method] = req
	d.recordMu.Unlock()
	doLocked := func() (any, error) {
		answer, err := handle(context.WithoutCancel(ctx), req)
		if r, ok := req.(interface{ GetVolumeId() string }); ok && err == nil {
			d.recordCompletion(method, r.GetVolumeId())
		}
		return answer, err
	}
	do := func() (any, error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		return doLocked()
	}
	f := d.takeFault(method)
	switch f {
	case "":
		return do()
	case Hang:
		<-ctx.Done()
		return nil, ctx.Err()
	case Stuck:
		if _, err := do(); err != nil {
			return nil, err
		}
		<-ctx.Done()
		return nil, ctx.Err()
	case Late:
		// A driver has one call in progress for a volume. Without the lock, this call could take effect after later ones.
		d.mu.Lock()
		defer d.mu.Unlock()
		<-ctx.Done()
		if _, err := doLocked(); err != nil {
			return nil, err
		}
		return nil, ctx.Err() // the caller's deadline can expire slightly later, and it would accept a success
	case Slow:
		out, err := do()
		for ctx.Err() == nil && os.Remove(d.hangReleaseFilePath(method)) != nil {
			time.Sleep(5 * time.Millisecond)
		}
		return out, cmp.Or(err, ctx.Err())
	case DieFirst, DieAfter:
		if f == DieAfter {
			if _, err := do(); err != nil {
				return nil, err
			}
		}
		d.cfg.Die()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	name, done := strings.CutPrefix(string(f), "+")
	if done {
		if _, err := do(); err != nil {
			return nil, err
		}
	}
	for c := codes.OK; c <= codes.Unauthenticated; c++ {
		if c.String() == name {
			return nil, status.Errorf(c, "%s as the test asked for", c)
		}
	}
	return nil, status.Errorf(codes.Unknown, "unknown fault %q", f)
}
