package ceph

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// releasedPrefix has the addresses of recently released clients, each with the time of its release.
const releasedPrefix = "tripod/released/"

// releasedRetention is much longer than a revocation that began before the release can take.
const releasedRetention = time.Hour

// Release removes an attachment's user and records, and ends its entries on the blocklist. Call it only when the node has
// disconnected its clients of the volume, or has rebooted.
//
// Unless the clients have closed their sessions, their entries last a few more minutes. A metadata server would otherwise
// wait for those clients.
func (c Client) Release(ctx context.Context, a Attachment, sessionsClosed bool) error {
	if err := a.check(); err != nil {
		return err
	}
	records, err := c.records(ctx, "")
	if err != nil {
		return err
	}
	for _, r := range records {
		if r.Attachment != a {
			continue
		}
		if err := c.releaseRecord(ctx, r); err != nil {
			return fmt.Errorf("remove the record of a client of %s: %w", r.Node, err)
		}
		// The record goes first, because a recorded client with a short entry would keep its volume from the next node.
		if err := c.unblock(ctx, r, records, sessionsClosed); err != nil {
			return err
		}
	}
	return c.deleteUser(ctx, a.user()) // This is last, because Attachments lists the users.
}

// releaseRecord replaces a client's record with the time of its release.
func (c Client) releaseRecord(ctx context.Context, r clientRecord) error {
	if isClientAddress(r.address) {
		if err := c.ceph(ctx, "config-key", "set", releasedPrefix+r.address, time.Now().UTC().Format(time.RFC3339)); err != nil {
			return err
		}
	}
	return c.ceph(ctx, "config-key", "rm", r.recordPrefix()+r.address)
}

// FinishReleases ends the lasting entries of released clients on the blocklist. An interrupted release leaves one, and so does
// a revocation that overlaps a release and is then interrupted.
func (c Client) FinishReleases(ctx context.Context, now time.Time) error {
	released, err := c.dumpKeys(ctx, releasedPrefix)
	if err != nil || len(released) == 0 {
		return err
	}
	ends, err := c.blocklist(ctx)
	if err != nil {
		return err
	}
	records, err := c.records(ctx, "")
	if err != nil {
		return err
	}
	for key, value := range released {
		address := strings.TrimPrefix(key, releasedPrefix)
		isLasting := ends[address] > now.Add(blocklistDuration/2).Format(time.DateOnly)
		if isLasting && !slices.ContainsFunc(records, func(r clientRecord) bool { return r.address == address }) {
			err = c.unblock(ctx, clientRecord{Attachment{Node: "a node"}, address}, nil, false)
		}
		if at, _ := time.Parse(time.RFC3339, value); err == nil && now.Sub(at) > releasedRetention {
			err = c.ceph(ctx, "config-key", "rm", key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
