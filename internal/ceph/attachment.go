package ceph

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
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
	if !nodeNamePattern.MatchString(a.Node) {
		return fmt.Errorf("invalid node name %q: it must be a DNS name in lower case", a.Node)
	}
	return cmp.Or(checkName("volume", a.Volume), checkName("attachment", a.ID))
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
const (
	revokedMonitorCaps = "allow r"
	revokedOSDCaps     = "allow r namespace=tripod-revoked"
)

// Attachments returns all attachments that have not been released, and for each whether it is revoked.
func (c Client) Attachments(ctx context.Context) (revoked map[Attachment]bool, _ error) {
	list, err := query[struct {
		Users []struct {
			Entity string
			Caps   struct{ Mon string }
		} `json:"auth_dump"`
	}](ctx, c, "ceph", "auth", "ls")
	if err != nil {
		return nil, fmt.Errorf("list the Ceph users: %w", err)
	}
	revoked = map[Attachment]bool{}
	for _, user := range list.Users {
		name, ours := strings.CutPrefix(user.Entity, "client."+userPrefix)
		if a := parseAttachment(name); ours && a.check() == nil {
			revoked[a] = user.Caps.Mon == revokedMonitorCaps
		}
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

// withdrawRights takes the rights from a volume's matching attachments, and returns those attachments. It calls match only
// after it has listed them.
func (c Client) withdrawRights(ctx context.Context, volume string, match func(Attachment) bool) (matching []Attachment, _ error) {
	if err := checkName("volume", volume); err != nil {
		return nil, err
	}
	all, err := c.Attachments(ctx)
	for a, revoked := range all {
		if a.Volume != volume || !match(a) {
			continue
		}
		if matching = append(matching, a); revoked {
			continue
		}
		if err := except(syscall.ENOENT, c.ceph(ctx, "auth", "caps", "client."+a.user(), "mon", revokedMonitorCaps, "osd", revokedOSDCaps)); err != nil {
			return nil, fmt.Errorf("revoke the Ceph user %s: %w", a.user(), err)
		}
	}
	return matching, err
}

// createUser creates the user of an attachment unless it exists. monitor has its capabilities at the monitors, and caps
// alternates between another daemon type and the capabilities there.
func (c Client) createUser(ctx context.Context, a Attachment, monitor string, caps ...string) (Client, error) {
	monitor += fmt.Sprintf(`, allow command "config-key set" with key prefix %q`, a.recordPrefix())
	return c.ensureUser(ctx, a.user(), append([]string{"mon", monitor}, caps...)...)
}

// ensureUser creates a user unless it exists. caps alternates between a daemon type and the capabilities there.
func (c Client) ensureUser(ctx context.Context, name string, caps ...string) (Client, error) {
	users, err := query[[]struct{ Key Key }](ctx, c, "ceph", append([]string{"auth", "get-or-create", "client." + name}, caps...)...)
	if err != nil {
		return Client{}, fmt.Errorf("create the Ceph user %s: %w", name, err)
	}
	if len(users) != 1 {
		return Client{}, fmt.Errorf("create the Ceph user %s: Ceph returned %d keys", name, len(users))
	}
	return Client{Monitors: c.Monitors, User: name, Key: users[0].Key, CallTimeout: c.CallTimeout}, nil
}

func (c Client) deleteUser(ctx context.Context, a Attachment) error {
	if err := except(syscall.ENOENT, c.ceph(ctx, "auth", "rm", "client."+a.user())); err != nil {
		return fmt.Errorf("delete the Ceph user %s: %w", a.user(), err)
	}
	return nil
}
