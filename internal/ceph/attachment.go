package ceph

import (
	"cmp"
	"context"
	"fmt"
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

func (a Attachment) is(other Attachment) bool { return a == other }

// Attachments returns the attachments of a volume that have not been released, including the revoked ones.
func (c Client) Attachments(ctx context.Context, volume string) ([]Attachment, error) {
	if err := checkName("volume", volume); err != nil {
		return nil, err
	}
	all, err := c.granted(ctx, volume)
	if err != nil {
		return nil, err
	}
	records, err := c.records(ctx, volume, func(Attachment) bool { return true })
	for _, r := range records {
		if !slices.Contains(all, r.Attachment) {
			all = append(all, r.Attachment)
		}
	}
	return all, err
}

// granted returns the attachments of a volume that have a user.
func (c Client) granted(ctx context.Context, volume string) (granted []Attachment, _ error) {
	list, err := query[struct {
		Users []struct{ Entity string } `json:"auth_dump"`
	}](ctx, c, "ceph", "auth", "ls")
	if err != nil {
		return nil, fmt.Errorf("list the Ceph users: %w", err)
	}
	for _, user := range list.Users {
		name, ours := strings.CutPrefix(user.Entity, "client."+userPrefix)
		if a := parseAttachment(name); ours && a.Volume == volume {
			granted = append(granted, a)
		}
	}
	return granted, nil
}

func (c Client) checkUnused(ctx context.Context, volume string) error {
	attachments, err := c.Attachments(ctx, volume)
	if len(attachments) > 0 {
		return fmt.Errorf("%w by the node %s", volumeError(volume, ErrInUse), attachments[0].Node)
	}
	return err
}

// createUser creates the user of an attachment unless it exists. monitor has its capabilities at the monitors, and caps
// alternates between another daemon type and the capabilities there.
func (c Client) createUser(ctx context.Context, a Attachment, monitor string, caps ...string) (Client, error) {
	monitor += fmt.Sprintf(`, allow command "config-key set" with key prefix %q`, a.recordPrefix())
	users, err := query[[]struct{ Key Key }](ctx, c, "ceph", append([]string{"auth", "get-or-create", "client." + a.user(), "mon", monitor}, caps...)...)
	if err != nil {
		return Client{}, fmt.Errorf("create the Ceph user %s: %w", a.user(), err)
	}
	if len(users) != 1 {
		return Client{}, fmt.Errorf("create the Ceph user %s: Ceph returned %d keys", a.user(), len(users))
	}
	return Client{Monitors: c.Monitors, User: a.user(), Key: users[0].Key}, nil
}

func (c Client) deleteUser(ctx context.Context, a Attachment) error {
	if err := a.check(); err != nil {
		return err
	}
	if err := except(syscall.ENOENT, c.ceph(ctx, "auth", "rm", "client."+a.user())); err != nil {
		return fmt.Errorf("delete the Ceph user %s: %w", a.user(), err)
	}
	return nil
}
