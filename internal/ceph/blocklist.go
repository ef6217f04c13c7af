package ceph

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

const recordPrefix = "tripod/clients/"

// blocklistDuration replaces Ceph's default of an hour, because a host can stay frozen for any length of time.
const blocklistDuration = 10 * 365 * 24 * time.Hour

// clientRecord is a client that a node has registered. The node chooses the address, so it can be invalid.
type clientRecord struct {
	Attachment
	address string
}

func (a Attachment) recordPrefix() string { return recordPrefix + a.String() + "/" }

// isClientAddress reports whether s has the form IP:PORT/NONCE. On the blocklist, the nonce 0 would stand for a whole host.
func isClientAddress(s string) bool {
	address, nonce, _ := strings.Cut(s, "/")
	_, addressErr := netip.ParseAddrPort(address)
	n, nonceErr := strconv.ParseUint(nonce, 10, 32)
	return addressErr == nil && nonceErr == nil && n != 0
}

// Register records the address of a node's client, in the form IP:PORT/NONCE. The node calls it as the attachment's own
// user. If it fails, the client must not write.
func (c Client) Register(ctx context.Context, a Attachment, address string) error {
	if !isClientAddress(address) {
		return fmt.Errorf("invalid address %q of a Ceph client: it must have the form IP:PORT/NONCE", address)
	}
	if err := a.check(); err != nil {
		return err
	}
	if err := c.ceph(ctx, "config-key", "set", a.recordPrefix()+address); err != nil {
		return fmt.Errorf("record a client of the volume %s: %w", a.Volume, err)
	}
	if err := c.ceph(ctx, "fsid"); err != nil {
		return fmt.Errorf("confirm the access to the volume %s: %w", a.Volume, err)
	}
	return nil
}

// records returns the clients of a volume's matching attachments.
func (c Client) records(ctx context.Context, volume string, match func(Attachment) bool) (records []clientRecord, _ error) {
	dump, err := query[map[string]string](ctx, c, "ceph", "config-key", "dump", recordPrefix+volume+".")
	if err != nil {
		return nil, fmt.Errorf("list the clients of the volume %s: %w", volume, err)
	}
	for _, key := range slices.Sorted(maps.Keys(dump)) {
		name, address, _ := strings.Cut(strings.TrimPrefix(key, recordPrefix), "/")
		if a := parseAttachment(name); match(a) {
			records = append(records, clientRecord{a, address})
		}
	}
	return records, nil
}

// block puts the recorded clients of the matching attachments on the blocklist, and returns their addresses.
func (c Client) block(ctx context.Context, volume string, match func(Attachment) bool) (blocked []string, _ error) {
	records, err := c.records(ctx, volume, match)
	for _, r := range records {
		if !isClientAddress(r.address) {
			continue
		}
		if err := c.ceph(ctx, "osd", "blocklist", "add", r.address, strconv.Itoa(int(blocklistDuration.Seconds()))); err != nil {
			return nil, fmt.Errorf("put the client %s of %s on Ceph's blocklist: %w", r.address, r.Node, err)
		}
		blocked = append(blocked, r.address)
	}
	return blocked, err
}

// Release removes an attachment's user, records and blocklist entries. Call it only when the node has disconnected its
// clients of the volume, or has rebooted.
func (c Client) Release(ctx context.Context, a Attachment) error {
	if err := c.deleteUser(ctx, a); err != nil {
		return err
	}
	records, err := c.records(ctx, a.Volume, a.is)
	for _, r := range records {
		if isClientAddress(r.address) {
			if err := c.ceph(ctx, "osd", "blocklist", "rm", r.address); err != nil {
				return fmt.Errorf("take the client %s of %s off Ceph's blocklist: %w", r.address, r.Node, err)
			}
		}
		if err := c.ceph(ctx, "config-key", "rm", a.recordPrefix()+r.address); err != nil {
			return fmt.Errorf("remove the record of a client of %s: %w", r.Node, err)
		}
	}
	return err
}
