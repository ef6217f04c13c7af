package ceph

import (
	"context"
	"fmt"
	"strconv"
	"syscall"
)

// BlockedManager returns the instance ID of the active manager if one of its clients is on the blocklist, and otherwise 0.
//
// A metadata server evicts a session of the manager that has stopped answering. The manager drops a session only after a
// minute without use, so all commands for shared volumes fail for as long as they are retried.
func (c Client) BlockedManager(ctx context.Context) (instance uint64, _ error) {
	managers, err := query[struct {
		Active  uint64 `json:"active_gid"`
		Clients []struct {
			AddrVec []struct {
				Addr  string
				Nonce uint32
			}
		} `json:"active_clients"`
	}](ctx, c, "ceph", "mgr", "dump")
	if err != nil {
		return 0, fmt.Errorf("list the clients of Ceph's manager: %w", err)
	}
	ends, err := c.blocklist(ctx)
	if err != nil {
		return 0, err
	}
	for _, client := range managers.Clients {
		for _, a := range client.AddrVec {
			if _, blocked := ends[fmt.Sprintf("%s/%d", a.Addr, a.Nonce)]; blocked {
				return managers.Active, nil
			}
		}
	}
	return 0, nil
}

// RestartManager makes a standby manager take over. It does nothing if that instance has already ended.
func (c Client) RestartManager(ctx context.Context, instance uint64) error {
	if err := except(syscall.ENOENT, c.ceph(ctx, "mgr", "fail", strconv.FormatUint(instance, 10))); err != nil {
		return fmt.Errorf("restart Ceph's manager: %w", err)
	}
	return nil
}
