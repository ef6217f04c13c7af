package node

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

const trimInterval = time.Hour

var fstrim = hosttool.Tool{Name: "fstrim", Package: "util-linux"}

func trimKey(target string) taskKey { return taskKey{kind: "trim", target: target} }

// runTrims returns the space of deleted files to Ceph. The distributions' fstrim.timer covers only /etc/fstab.
func (s *attachments) runTrims(ctx context.Context) {
	for delay.Sleep(ctx, trimInterval) {
		if err := s.trimAll(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("cannot return the free space of a volume to Ceph", "err", err)
		}
	}
}

// trimAll trims the pods' volumes one at a time.
func (s *attachments) trimAll(ctx context.Context) error {
	all, err := s.list()
	if err != nil {
		return err
	}
	var errs []error
	for _, a := range all {
		if a.Pool != cephapi.Replicated || filepath.Dir(a.Target) == s.jobDir() {
			continue
		}
		trim := s.tasks.start(ctx, trimKey(a.Target), func(ctx context.Context) error { return s.trim(ctx, a.Target) })
		if err := trim.wait(ctx); !errors.Is(err, context.Canceled) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// trim reads the record again, so that either it sees that the volume is closing, or disconnect stops it.
func (s *attachments) trim(ctx context.Context, target string) error {
	a, err := s.at(target)
	if err != nil || a == nil || !a.Ready || a.Closing {
		return err
	}
	table, err := mounts.Table(target)
	if err != nil || len(table) == 0 || !strings.HasPrefix(table[0].Options, "rw") { // A raw block volume has no mount.
		return err
	}
	_, err = fstrim.Run(ctx, target)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
