package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

const (
	unmountWait = 10 * time.Second
	// flushWait is how long a client may take to exit before the node asks whether it still can write.
	flushWait        = 3 * time.Second
	exitPollInterval = 100 * time.Millisecond
	// takeDownWait is how long a reset waits for all clients. It covers the failover of a metadata server.
	takeDownWait = 2 * time.Minute
)

// errStillWriting means that a later disconnect may succeed. A client writes its cache only after the unmount.
var errStillWriting = errors.New("is still writing to Ceph")

// mountSpec says how to use a replicated volume. A shared one needs none.
type mountSpec struct {
	rawBlock bool
	fsType   string
	options  []string
}

// connect starts an attachment's client, registers it, and mounts the volume. After an error, the caller must disconnect.
func (s *attachments) connect(ctx context.Context, a *attachment, access cephapi.Access, spec mountSpec) (err error) {
	var address string
	switch {
	case a.Pool == cephapi.Replicated:
		address, err = a.mapImage(ctx, access)
	case hasKernelClient(ctx):
		address, err = a.mountWithKernel(access)
	default:
		address, err = s.fuseClient(a).mount(ctx, access, a.Target)
	}
	if err != nil {
		return err
	}
	if err := s.register(ctx, a, access, address); err != nil {
		return err
	}
	if a.Pool == cephapi.Replicated && !spec.rawBlock {
		if err := a.mountImage(ctx, access, spec.fsType, spec.options); err != nil {
			return err
		}
	}
	a.Ready = true
	return s.save(a)
}

// disconnect unmounts a volume, and ends the attachment once its client is gone. It discards unwritten data only if the client
// can no longer write it. It needs no peer, except to learn that.
func (s *attachments) disconnect(ctx context.Context, a *attachment) error {
	a.Closing = true
	if a.Connection == (mounts.FUSEConnection{}) {
		a.Connection = fuseConnectionAt(a.Target)
	}
	if err := s.save(a); err != nil {
		return err
	}
	s.tasks.stop(ctx, trimKey(a.Target))
	fuse := s.fuseClient(a)
	usesFUSE := a.usesFUSE()
	killed := usesFUSE && (!a.Ready || isDisconnected(ctx, a.Target))
	if killed {
		fuse.kill(ctx)
	}
	stacked, err := mounts.Below(a.Target)
	if err != nil {
		return err
	}
	for _, mountPoint := range slices.Backward(stacked) {
		if err := mounts.Unmount(ctx, mountPoint, unmountWait); err != nil && !errors.Is(err, mounts.ErrUnmountTimeout) {
			return err
		}
	}
	if a.Pool == cephapi.Replicated {
		if err := a.unmapImage(ctx); err != nil {
			return fmt.Errorf("disconnect the volume %s, which may still be writing: %w", a.Volume, err)
		}
	}
	gone := func() bool { return usesFUSE && !fuse.runs(ctx) || !usesFUSE && !a.hasKernelSession() }
	if !await(ctx, gone) && usesFUSE && (killed || s.isRevoked(ctx, a)) {
		fuse.kill(ctx)
		killed = true
	}
	if !await(ctx, gone) {
		return fmt.Errorf("the client of the volume %s %w: see `controld storage`", a.Volume, errStillWriting)
	}
	return errors.Join(os.RemoveAll(fuse.socket), s.end(a, !killed))
}

func await(ctx context.Context, condition func() bool) bool {
	for deadline := time.Now().Add(flushWait); !condition(); {
		if time.Now().After(deadline) || !delay.Sleep(ctx, exitPollInterval) {
			return false
		}
	}
	return true
}

// check returns an error if a client has ended or is on the blocklist. Only a new mount repairs that.
func (s *attachments) check(ctx context.Context, a *attachment) error {
	blocked := false
	switch {
	case a.Pool == cephapi.Replicated: // The kernel does not show it, and asking a peer is costly.
		record, err := os.Stat(s.path(a.ID))
		blocked = err == nil && time.Since(record.ModTime()) > time.Minute && s.isRevoked(ctx, a)
	case a.DebugDir != "":
		blocked = kernelBlocklisted.MatchString(readAttribute(a.DebugDir, "status"))
	default:
		status, err := s.fuseClient(a).status(ctx)
		blocked = status.Blocklisted || err != nil && !s.fuseClient(a).runs(ctx)
	}
	if blocked {
		return fmt.Errorf("the client of the volume %s has ended, or Ceph has evicted it: delete all pods that use the volume on node %s", a.Volume, s.node)
	}
	return nil
}

// killIfHungAndRevoked ends a ceph-fuse that cannot learn of its eviction. It would write its old cache if it resumed at the end
// of a short entry on the blocklist, which the leader replaces only for a host that is silent as a whole.
func (s *attachments) killIfHungAndRevoked(ctx context.Context, a *attachment) {
	if !a.usesFUSE() {
		return
	}
	fuse := s.fuseClient(a)
	if _, err := fuse.status(ctx); err != nil && fuse.runs(ctx) && s.isRevoked(ctx, a) {
		fuse.kill(ctx)
	}
}

// TakeDown disconnects all volumes. The pods and noded must already be stopped.
func TakeDown(ctx context.Context) error {
	s := &attachments{dir: runtimeDir}
	for deadline := time.Now().Add(takeDownWait); ; {
		all, err := s.list()
		for i := range all {
			err = errors.Join(err, s.disconnect(ctx, &all[i]))
		}
		if !errors.Is(err, errStillWriting) || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}
