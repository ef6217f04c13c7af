package csi

import (
	"context"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/hosttool"
)

// syncTool runs in a process of its own, because it waits in the kernel if the storage does not answer.
var syncTool = hosttool.Tool{Name: "sync", Package: "coreutils", Leave: true}

// Flush implements kind.Stager. A block volume needs none: the kernel flushes it when its last user closes it.
func (m *Volumes) Flush(ctx context.Context, uid types.UID) error {
	have, err := m.podVolumes(uid)
	errs := []error{err}
	for _, h := range have {
		if h.block || !m.stillMounted(h.target) {
			continue
		}
		if _, err := syncTool.Run(ctx, "--file-system", "--", h.target); err != nil {
			errs = append(errs, fmt.Errorf("flush volume %s: %w", h.record[keySpecVolID], err))
		}
	}
	return errors.Join(errs...)
}

// UnstageUnused implements kind.Stager.
func (m *Volumes) UnstageUnused(ctx context.Context) error {
	if !m.unstageUnused(ctx) {
		return errors.New("a CSI volume that no pod uses is still staged")
	}
	return nil
}
