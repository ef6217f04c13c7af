package peer

import (
	"context"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/features/ceph"
)

// lengthenEvictions protects the volumes that several nodes already use on an external Ceph cluster. `connect` requires long
// evictions, but Tripod 0.2.0 did not.
func (a attacher) lengthenEvictions(ctx context.Context, c connection) error {
	if c.SetUpByTripod || c.FileSystem == "" {
		return nil
	}
	attachments, err := c.client().Attachments(ctx)
	if err != nil {
		return err
	}
	for attachment, revoked := range attachments {
		if revoked || !hasOtherNode(attachments, attachment) {
			continue
		}
		if owns, err := a.ownsCeph(ctx, c); err != nil || !owns {
			return err
		}
		return a.requireLongEvictions(ctx, c)
	}
	return nil
}

// hasOtherNode reports whether another node has access to an attachment's volume.
func hasOtherNode(attachments map[ceph.Attachment]bool, a ceph.Attachment) bool {
	for other, revoked := range attachments {
		if !revoked && other.Volume == a.Volume && other.Node != a.Node {
			return true
		}
	}
	return false
}

func (m *Manager) requireLongEvictions(ctx context.Context, c connection) error {
	changed, err := c.client().RequireLongEvictions(ctx)
	if changed {
		m.Log.Warn("changed Ceph's option mon_osd_blocklist_default_expire from its default to 30 days, because several nodes use a shared volume")
	}
	return err
}

// checkMayShare returns an error if an evicted client could overwrite what the new attachment of a multi-node volume writes. The
// attachment's user must exist, so that one of two simultaneous callers sees the other.
func (m *Manager) checkMayShare(ctx context.Context, a ceph.Attachment) error {
	c, err := m.connection()
	if err != nil || c.SetUpByTripod {
		return err
	}
	attachments, err := c.client().Attachments(ctx)
	if err != nil {
		return err
	}
	if hasOtherNode(attachments, a) {
		if err := m.requireLongEvictions(ctx, c); err != nil {
			return fmt.Errorf("the volume %s cannot be used on a further node: %w", a.Volume, err)
		}
	}
	evicted, err := c.client().Evicted(ctx)
	if err != nil {
		return err
	}
	// A short entry from before the change of the option must end first, as for a volume with one writer.
	return c.fileSystem().Revoke(ctx, a.Volume, func(other ceph.Attachment) bool { return attachments[other] || slices.Contains(evicted, other) })
}
