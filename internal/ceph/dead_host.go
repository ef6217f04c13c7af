package ceph

import (
	"context"
	"fmt"
	"strconv"
)

// MarkDead tells Ceph that the OSDs, metadata servers and managers of a host have stopped, so that the others take over
// without waiting for a timeout. host is the short host name, and may be a host without daemons.
//
// The caller must have proof that the host is off or cut off. Ceph then skips the wait for the OSDs' read leases, so an OSD
// that still runs could answer a read with old data.
func (c Client) MarkDead(ctx context.Context, host string) error {
	daemons, err := query[struct {
		OSD      map[string][]int
		MDS, Mgr map[string][]string
	}](ctx, c, "ceph", "node", "ls")
	if err != nil {
		return fmt.Errorf("list Ceph's daemons: %w", err)
	}
	var commands [][]string
	if ids := daemons.OSD[host]; len(ids) > 0 {
		down := []string{"osd", "down", "--definitely-dead"}
		for _, id := range ids {
			down = append(down, strconv.Itoa(id))
		}
		commands = append(commands, down)
	}
	for _, name := range daemons.MDS[host] {
		commands = append(commands, []string{"mds", "fail", name})
	}
	for _, name := range daemons.Mgr[host] {
		commands = append(commands, []string{"mgr", "fail", name})
	}
	for _, command := range commands {
		if err := c.ceph(ctx, command...); err != nil {
			return fmt.Errorf("report the %s daemons of %s as dead: %w", command[0], host, err)
		}
	}
	return nil
}
