package apiserver

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"k8s.io/client-go/kubernetes"
)

// bootstrapGracePeriod is how long failed writes cause no warning, and delay the readiness of a server that is not
// hardened. It covers the errors that are normal at startup, such as conflicts with another peer.
const bootstrapGracePeriod = 5 * time.Second

const rejectedBootstrapWarning = "cannot write the built-in roles and bindings; retrying. If an admission policy or webhook rejects them, exempt the user system:apiserver from it"

// reconcileBootstrapBestEffort writes the bootstrap RBAC objects of a cluster that is not hardened. It returns when they
// are written, or at the first error after bootstrapGracePeriod, and then retries in the background until ctx ends.
//
// An earlier release created such a cluster, so it has the objects that it has needed so far. Its admission policies and
// webhooks may reject the newer ones, which must not stop the upgraded peer.
func reconcileBootstrapBestEffort(ctx context.Context, client kubernetes.Interface) {
	waiting, stopWaiting := context.WithCancel(ctx)
	graceEnd := time.Now().Add(bootstrapGracePeriod)
	go func() {
		defer stopWaiting()
		for pause := 500 * time.Millisecond; ; {
			var failures []error
			for err := range reconcileRBAC(client, bootstrapRBAC()) {
				if ctx.Err() != nil {
					return
				}
				if err == nil {
					continue
				}
				failures = append(failures, err)
				// An unreachable webhook delays each write, so readiness does not wait for the end of the pass.
				if time.Now().After(graceEnd) {
					stopWaiting()
				}
			}
			if len(failures) == 0 {
				return
			}
			if waiting.Err() != nil {
				pause = min(2*pause, 5*time.Minute)
				slog.Warn(rejectedBootstrapWarning, "err", errors.Join(failures...))
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(pause):
			}
		}
	}()
	<-waiting.Done()
}
