package dataplane

import (
	"context"
	"time"
)

// A write to any nftables table makes a backend ask for a verification. These pauses limit such verifications to about
// 1% of a CPU.
const (
	minVerificationPause     = time.Second
	verificationPausePerRule = 500 * time.Microsecond
)

// verification is the schedule and state of the background verification. It belongs to Run's goroutine.
type verification struct {
	last   time.Time               // the end of the last verification or full sync
	result chan verificationResult // nil unless a verification is running
	cancel context.CancelFunc
}

type verificationResult struct {
	intact bool
	err    error
}

// verifyIfDue starts a verification if one is due, and returns the time until it should be called again.
func (d *Dataplane) verifyIfDue(ctx context.Context) time.Duration {
	d.mu.Lock()
	b, syncScheduled := d.backend, !d.fullAt.IsZero()
	d.mu.Unlock()
	if syncScheduled || d.verification.result != nil {
		return d.cfg.ResyncInterval
	}
	pause := minVerificationPause
	if c, ok := b.(RuleCounter); ok {
		pause = max(pause, time.Duration(c.Rules())*verificationPausePerRule)
	}
	v, canVerify := b.(Verifier)
	elapsed := time.Since(d.verification.last)
	if elapsed < d.cfg.ResyncInterval && (!canVerify || elapsed < pause || !v.NeedsVerification()) {
		return d.cfg.ResyncInterval - elapsed
	}
	if !canVerify {
		d.Resync()
		return 0
	}
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan verificationResult, 1)
	d.verification.result, d.verification.cancel = result, cancel
	go func() {
		defer cancel()
		intact, err := v.Verify(ctx, &d.backendMu)
		result <- verificationResult{intact, err}
	}()
	return d.cfg.ResyncInterval
}

// finishVerification records a result, and schedules a full sync unless the rules are intact.
func (d *Dataplane) finishVerification(ctx context.Context, r verificationResult) {
	d.verification = verification{last: time.Now()}
	switch {
	case ctx.Err() != nil:
	case r.err != nil:
		d.metrics.errors.Inc()
		d.log.Warn("cannot verify the Service rules, will run a full sync", "mode", d.Mode(), "err", r.err)
		d.Resync()
	case !r.intact:
		d.log.Info("the Service rules in the kernel have changed, will run a full sync", "mode", d.Mode())
		d.Resync()
	default:
		d.mu.Lock()
		d.synced = time.Now()
		d.mu.Unlock()
		d.metrics.synced.SetToCurrentTime()
	}
}

// stopVerification cancels a running verification and waits for it. The caller must not hold backendMu.
func (d *Dataplane) stopVerification() {
	if d.verification.result != nil {
		d.verification.cancel()
		<-d.verification.result
		d.verification.result = nil
	}
}

// fullSyncDue reports whether a scheduled full sync is due. The caller holds mu.
func (d *Dataplane) fullSyncDue(now time.Time) bool {
	return !d.fullAt.IsZero() && !d.fullAt.After(now)
}
