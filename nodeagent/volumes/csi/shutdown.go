package csi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// syncTool flushes in a separate process, because a flush blocks in the kernel if the storage is unresponsive.
var syncTool = hosttool.Tool{Name: "sync", Package: "coreutils", Leave: true}

// Flush implements kind.Stager. It skips raw block volumes, which the kernel flushes when their last user closes them.
func (m *Volumes) Flush(ctx context.Context, uid types.UID) error {
	volumes, err := m.podVolumes(uid)
	errs := []error{err}
	for _, h := range volumes {
		if h.rawBlock || !m.stillMounted(h.targetPath) {
			continue
		}
		if _, err := syncTool.Run(ctx, "--file-system", "--", h.targetPath); err != nil {
			errs = append(errs, fmt.Errorf("flush volume %s: %w", h.record[keySpecVolID], err))
		}
	}
	return errors.Join(errs...)
}

// pendingWait is how long a driver may be busy before UnstageUnused gives up. It counts from the driver's first such
// answer, so that a stuck volume cannot take the time of every stage of a shutdown.
const pendingWait = 30 * time.Second

// UnstageUnused implements kind.Stager. It waits for a driver that is still busy with a volume, such as one that writes
// its cache after the unmount.
func (m *Volumes) UnstageUnused(ctx context.Context) error {
	for {
		errs := m.unstageUnused(ctx)
		if len(errs) == 0 {
			return nil
		}
		since := m.pendingSince.Load()
		if !slices.ContainsFunc(errs, isOperationPending) || since != nil && time.Since(*since) > pendingWait || !delay.Sleep(ctx, unstageInitialBackoff) {
			return fmt.Errorf("a CSI volume that no pod uses is still staged: %w", errors.Join(errs...))
		}
	}
}

// isOperationPending recognizes the code that the CSI specification defines for "operation pending for volume".
func isOperationPending(err error) bool { return status.Code(err) == codes.Aborted }
