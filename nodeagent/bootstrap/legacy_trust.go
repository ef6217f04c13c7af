package bootstrap

import (
	"context"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const caBundleRefreshInterval = time.Hour

// Run refreshes the CA bundle immediately, every hour, and after a clock jump.
//
// Deprecated: noded receives the bundle from its peer and calls Update.
func (t *Trust) Run(ctx context.Context, c rest.Interface) {
	var jumps ClockJumpDetector
	var lastFetch time.Time
	pause := time.Duration(0)
	warned := false
	for {
		if jumps.Check(t.now()) != 0 {
			pause = 0
		}
		if lastFetch.IsZero() || time.Since(lastFetch) >= pause {
			bundle, err := AskTrust(ctx, c)
			if err == nil {
				err = t.Update(bundle)
			}
			lastFetch, pause = time.Now(), caBundleRefreshInterval
			switch {
			case ctx.Err() != nil:
				return
			case apierrors.IsNotFound(err): // an older peer; others may be newer
			case err != nil:
				pause = caBundleRetryDelay
				if !warned {
					t.log.Warn("cannot refresh the cluster's CA bundle; keeping the previous one", "err", err)
				}
			}
			warned = err != nil
		}
		if !delay.Sleep(ctx, certCheckInterval) {
			return
		}
	}
}
