package ceph

import (
	"context"
	"fmt"
	"strings"
	"syscall"
)

// These begin the names of the users that the peers create for their own commands. The name of a pool or file system follows.
const (
	copyUserPrefix = "tripod-copy."
	lockUserPrefix = "tripod-rbd."
)

// authEntry is a user or a daemon in the output of `ceph auth ls`.
type authEntry struct {
	Entity string
	Caps   struct{ Mon, OSD, MDS string }
}

func (c Client) users(ctx context.Context) ([]authEntry, error) {
	list, err := query[struct {
		Users []authEntry `json:"auth_dump"`
	}](ctx, c, "ceph", "auth", "ls")
	if err != nil {
		return nil, fmt.Errorf("list the Ceph users: %w", err)
	}
	return list.Users, nil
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

func (c Client) deleteUser(ctx context.Context, name string) error {
	if err := except(syscall.ENOENT, c.ceph(ctx, "auth", "rm", "client."+name)); err != nil {
		return fmt.Errorf("delete the Ceph user %s: %w", name, err)
	}
	return nil
}

// DeleteCommandUsers deletes the users that copy and lock volumes. The next command that needs one creates it again.
func (c Client) DeleteCommandUsers(ctx context.Context) error {
	users, err := c.users(ctx)
	if err != nil {
		return err
	}
	for _, user := range users {
		name := strings.TrimPrefix(user.Entity, "client.")
		if !strings.HasPrefix(name, copyUserPrefix) && !strings.HasPrefix(name, lockUserPrefix) {
			continue
		}
		if err := c.deleteUser(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
