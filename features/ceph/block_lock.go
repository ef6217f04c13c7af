package ceph

import (
	"context"
	"fmt"
	"slices"
)

// imageLock is the exclusive lock of an image.
type imageLock struct{ ID, Locker, Address string }

// rbdWithLock runs a command that needs an image's exclusive lock, or the help of the lock's holder.
//
// rbd breaks the lock of a silent holder, and puts it on the blocklist. That would end the client of a node whose network
// is down for half a minute, so the command runs as a user that cannot change the blocklist. It runs with all rights only
// if the holder is no attachment's client, such as a client from before a reboot.
func (p BlockPool) rbdWithLock(ctx context.Context, volume, image string, args ...string) error {
	user, err := p.Client.ensureUser(ctx, lockUserPrefix+p.Name, "mon", "allow r", "osd", fmt.Sprintf("profile rbd pool=%q", p.Name))
	if err != nil {
		return err
	}
	failure := user.rbd(ctx, args...)
	if failure == nil {
		return nil
	}
	locks, err := query[[]imageLock](ctx, p.Client, "rbd", "lock", "ls", image)
	if err != nil || len(locks) == 0 {
		return failure
	}
	clients, err := p.Client.activeClients(ctx, volume)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(clients, func(r clientRecord) bool { return r.address == locks[0].Address })
	if i >= 0 {
		return fmt.Errorf("the node %s has the volume open, and must answer first: see `controld why node %[1]s`: %w", clients[i].Node, failure)
	}
	return p.Client.rbd(ctx, args...)
}
