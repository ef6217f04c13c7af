package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

const (
	// runtimeDir outlasts noded, as the clients do, but not a reboot.
	runtimeDir           = "/run/tripod-ceph"
	releaseRetryInterval = 10 * time.Second
	peerCallTimeout      = time.Minute
)

// attachment is the record of a client that this boot may have started.
type attachment struct {
	ID     string `json:"id"`
	Pool   string `json:"pool"`
	Volume string `json:"volume"`
	// Target is where the volume is mounted, unless it is a raw block volume.
	Target string `json:"target"`
	// DebugDir is the directory of the kernel's CephFS client in debugfs, which exists as long as the client.
	DebugDir string `json:"debugDir,omitempty"`
	// Connection is set before a ceph-fuse mount is unmounted.
	Connection mounts.FUSEConnection `json:"connection,omitzero"`
	// Ready means that pods may have written, and Closing that no further pod may use the client.
	Ready   bool `json:"ready,omitempty"`
	Closing bool `json:"closing,omitempty"`
}

// attachments keeps the records, and releases the attachments that have none.
type attachments struct {
	dir  string
	node string
	api  hostapi.Target
	log  *slog.Logger
	wake chan struct{}
	// closed has the IDs of the clients that have ended their sessions.
	closed sync.Map
	tasks  tasks
}

func (s *attachments) path(id string) string { return filepath.Join(s.dir, id+".json") }

func (s *attachments) list() (all []attachment, _ error) {
	paths, err := filepath.Glob(s.path("*"))
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		var a attachment
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := errors.Join(err, json.Unmarshal(data, &a)); err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		all = append(all, a)
	}
	return all, nil
}

// at returns the attachment with a target, or nil.
func (s *attachments) at(target string) (*attachment, error) {
	all, err := s.list()
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(a attachment) bool { return a.Target == target }); i >= 0 {
		return &all[i], nil
	}
	return nil, nil
}

func (s *attachments) save(a *attachment) error {
	data, err := json.Marshal(a)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Write(s.path(a.ID), bytes.NewReader(data), 0o600)
}

// begin records a new attachment. The record must exist before the key does.
func (s *attachments) begin(pool, volume, target string) (*attachment, error) {
	a := &attachment{ID: strings.ToLower(rand.Text()), Pool: pool, Volume: volume, Target: target}
	return a, s.save(a)
}

func (s *attachments) requestAccess(ctx context.Context, a *attachment) (cephapi.Access, error) {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout) // The next attempt can ask another peer.
	defer cancel()
	access, err := hostapi.Call(ctx, s.api, cephapi.AttachRoute, cephapi.AttachRequest{Handle: a.Pool + "/" + a.Volume, ID: a.ID})
	if err != nil {
		return access, fmt.Errorf("get access to the volume: %w: see `controld storage`", err)
	}
	return access, nil
}

// register must succeed before the client at an address writes.
func (s *attachments) register(ctx context.Context, a *attachment, access cephapi.Access, address string) error {
	return clientOf(access).Register(ctx, ceph.Attachment{Volume: a.Volume, ID: a.ID, Node: s.node}, address)
}

// end removes the record of an attachment whose client is gone.
func (s *attachments) end(a *attachment, sessionClosed bool) error {
	if sessionClosed {
		s.closed.Store(a.ID, true)
	}
	err := os.RemoveAll(s.path(a.ID))
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return err
}

// isRevoked returns false if no peer can tell.
func (s *attachments) isRevoked(ctx context.Context, a *attachment) bool {
	if s.api == nil {
		return false
	}
	all, err := hostapi.Call(ctx, s.api, cephapi.AttachmentsRoute, hostapi.None{})
	return err == nil && slices.Contains(all, cephapi.Attachment{Volume: a.Volume, ID: a.ID, Revoked: true})
}

// releaseUnused reads the records after Ceph's list, so that each attachment in that list already has its record.
func (s *attachments) releaseUnused(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	all, err := hostapi.Call(ctx, s.api, cephapi.AttachmentsRoute, hostapi.None{})
	if err != nil {
		return err
	}
	for _, a := range all {
		if _, err := os.Stat(s.path(a.ID)); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		_, closed := s.closed.LoadAndDelete(a.ID)
		err = errors.Join(err, hostapi.Do(ctx, s.api, cephapi.ReleaseRoute, cephapi.ReleaseRequest{Volume: a.Volume, ID: a.ID, SessionClosed: closed && !a.Revoked}))
	}
	return err
}

// runReleases releases the attachments of an earlier boot, and then each one that ends.
func (s *attachments) runReleases(ctx context.Context) {
	release := func() error { return s.releaseUnused(ctx) }
	delay.Follow(ctx, s.wake, releaseRetryInterval, release, func(err error, failures int) {
		if failures == 3 {
			s.log.Warn("cannot return this node's unused Ceph keys; retrying", "err", err)
		}
	})
}

// clientOf returns an attachment's own client.
func clientOf(access cephapi.Access) ceph.Client {
	return ceph.Client{Monitors: access.Monitors, User: access.User, Key: ceph.Key(access.Key)}
}
