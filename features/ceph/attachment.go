package ceph

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const userPrefix = "tripod."

// Attachment is one period in which a node uses a volume.
type Attachment struct {
	Volume string
	// ID must never be used again after Release, so that a late call from a deposed leader cannot affect a later attachment.
	ID   string
	Node string
}

// Access is what a node needs to use one volume.
type Access struct {
	Client
	Path string // POOL/NAMESPACE/IMAGE of a block volume, or the directory in the file system
}

func (a Attachment) check() error {
	if !nodeNamePattern().MatchString(a.Node) {
		return fmt.Errorf("invalid node name %q: it must be a DNS name in lower case", a.Node)
	}
	if err := checkName("volume", a.Volume); err != nil {
		return err
	}
	return checkName("attachment", a.ID)
}

// String returns VOLUME.ID.NODE. Only the node's name can contain dots.
func (a Attachment) String() string { return a.Volume + "." + a.ID + "." + a.Node }

func parseAttachment(s string) (a Attachment) {
	a.Volume, s, _ = strings.Cut(s, ".")
	a.ID, a.Node, _ = strings.Cut(s, ".")
	return a
}

func (a Attachment) user() string { return userPrefix + a.String() }

// Is matches only this attachment.
func (a Attachment) Is(other Attachment) bool { return a == other }

// IsNot matches every other attachment.
func (a Attachment) IsNot(other Attachment) bool { return a != other }

// A revoked user keeps these capabilities, which give it no data. Its client can still renew its tickets, and so learns from
// an OSD that it is on the blocklist. Nothing else ends the pending requests of the kernel's RBD client.
//
// The namespace is empty. Its name ends with the time of the revocation, in seconds since 1970.
const (
	revokedMonitorCaps = "allow r"
	revokedOSDCaps     = "allow r namespace=tripod-revoked-"
)

// rights is what the capabilities of an attachment's user say.
type rights struct {
	revoked bool
	// revokedAt is long ago for a user that Tripod 0.2.0 has revoked.
	revokedAt time.Time
	// toFileSystem is false for a revoked user.
	toFileSystem bool
}

func (c Client) attachmentRights(ctx context.Context) (map[Attachment]rights, error) {
	users, err := c.users(ctx)
	if err != nil {
		return nil, err
	}
	all := map[Attachment]rights{}
	for _, user := range users {
		name, ours := strings.CutPrefix(user.Entity, "client."+userPrefix)
		a := parseAttachment(name)
		if !ours || a.check() != nil {
			continue
		}
		seconds, _ := strconv.ParseInt(strings.TrimPrefix(user.Caps.OSD, revokedOSDCaps), 10, 64) // It is 0 for other capabilities.
		all[a] = rights{revoked: user.Caps.Mon == revokedMonitorCaps, revokedAt: time.Unix(seconds, 0), toFileSystem: user.Caps.MDS != ""}
	}
	return all, nil
}

// Attachments returns all attachments that have not been released, and for each whether it is revoked.
func (c Client) Attachments(ctx context.Context) (revoked map[Attachment]bool, _ error) {
	all, err := c.attachmentRights(ctx)
	if err != nil {
		return nil, err
	}
	revoked = map[Attachment]bool{}
	for a, r := range all {
		revoked[a] = r.revoked
	}
	return revoked, nil
}

// checkUnused ignores revoked attachments, whose clients stay on the blocklist after the volume is gone.
func (c Client) checkUnused(ctx context.Context, volume string) error {
	all, err := c.Attachments(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(all, func(a Attachment, _ bool) bool { return a.Volume != volume })
	for a, revoked := range all {
		if !revoked {
			return fmt.Errorf("%w by the node %s", volumeError(volume, ErrInUse), a.Node)
		}
	}
	_, err = c.block(ctx, volume, slices.Collect(maps.Keys(all))) // A revocation may have been interrupted.
	return err
}

// revoke ends the access of a volume's matching attachments, and returns the addresses of their clients. It calls match only
// after it has listed the attachments.
func (c Client) revoke(ctx context.Context, volume string, match func(Attachment) bool) (blocked []string, _ error) {
	if err := checkName("volume", volume); err != nil {
		return nil, err
	}
	all, err := c.attachmentRights(ctx)
	if err != nil {
		return nil, err
	}
	revokedAt := map[Attachment]time.Time{}
	for a, r := range all {
		if a.Volume != volume || !match(a) {
			continue
		}
		if r.revoked {
			revokedAt[a] = r.revokedAt
			continue
		}
		revokedAt[a] = time.Now()
		if err := c.withdrawRights(ctx, a); err != nil {
			return nil, err
		}
	}
	clients, err := c.block(ctx, volume, slices.Collect(maps.Keys(revokedAt)))
	if err != nil {
		return nil, err
	}
	for _, r := range clients {
		blocked = append(blocked, r.address)
	}
	return blocked, c.checkBlocksOutlastTickets(ctx, clients, revokedAt)
}

func (c Client) withdrawRights(ctx context.Context, a Attachment) error {
	osdCaps := revokedOSDCaps + strconv.FormatInt(time.Now().Unix(), 10)
	if err := except(syscall.ENOENT, c.ceph(ctx, "auth", "caps", "client."+a.user(), "mon", revokedMonitorCaps, "osd", osdCaps)); err != nil {
		return fmt.Errorf("revoke the Ceph user %s: %w", a.user(), err)
	}
	return nil
}

// createUser creates the user of an attachment unless it exists. monitor has its capabilities at the monitors, and caps
// alternates between another daemon type and the capabilities there.
func (c Client) createUser(ctx context.Context, a Attachment, monitor string, caps ...string) (Client, error) {
	monitor += fmt.Sprintf(`, allow command "config-key set" with key prefix %q`, a.recordPrefix())
	return c.ensureUser(ctx, a.user(), append([]string{"mon", monitor}, caps...)...)
}
