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

const blocklistTimeLayout = "2006-01-02T15:04:05.999999-0700"

// sessionExpiry is longer than a metadata server keeps the session of a silent client.
const sessionExpiry = 10 * time.Minute

// ticketLifetime is much longer than a revoked user's clients can use their old tickets: three hours with Ceph's defaults.
const ticketLifetime = 24 * time.Hour

// revocationLead is how long before the end of its entry on the blocklist an evicted client loses its rights.
const revocationLead = 2 * ticketLifetime

// clientRecord is a client that a node has registered. The node chooses the address, so it can be invalid.
type clientRecord struct {
	Attachment
	address string
}

func (a Attachment) recordPrefix() string { return recordPrefix + a.String() + "/" }

// embeddedIPv4 has the IPv6 addresses that are printed with dots, which Ceph cannot parse.
var embeddedIPv4 = netip.MustParsePrefix("::/80")

// isClientAddress reports whether s has the form IP:0/NONCE. Only daemons have a port, and on the blocklist, the nonce 0 would
// stand for a whole host.
//
// It must be spelled as Ceph lists it, because a revocation that does not find its entry on the blocklist never ends.
func isClientAddress(s string) bool {
	address, nonce, _ := strings.Cut(s, "/")
	parsed, err := netip.ParseAddrPort(address)
	if err != nil {
		return false
	}
	n, err := strconv.ParseUint(nonce, 10, 32)
	if err != nil || n == 0 {
		return false
	}
	ip := parsed.Addr().WithZone("")
	if embeddedIPv4.Contains(ip) && ip != netip.IPv6Loopback() && !ip.IsUnspecified() {
		return false
	}
	return s == fmt.Sprintf("%s/%d", netip.AddrPortFrom(ip, 0), n)
}

// Register records the address of a node's client, in the form IP:0/NONCE. The node calls it as the attachment's own
// user. If it fails, the client must not write.
func (c Client) Register(ctx context.Context, a Attachment, address string) error {
	if !isClientAddress(address) {
		return fmt.Errorf("invalid address %q of a Ceph client: it must have the form IP:0/NONCE", address)
	}
	if err := a.check(); err != nil {
		return err
	}
	for range 2 { // The second call authenticates again, and so fails if the attachment was revoked during the first.
		if err := c.ceph(ctx, "config-key", "set", a.recordPrefix()+address); err != nil {
			return fmt.Errorf("record a client of the volume %s: %w", a.Volume, err)
		}
	}
	return nil
}

// records returns the clients of the volumes whose names begin with start.
func (c Client) records(ctx context.Context, start string) (records []clientRecord, _ error) {
	dump, err := c.dumpKeys(ctx, recordPrefix+start)
	if err != nil {
		return nil, fmt.Errorf("list the clients of the volumes: %w", err)
	}
	for _, key := range slices.Sorted(maps.Keys(dump)) {
		name, address, _ := strings.Cut(strings.TrimPrefix(key, recordPrefix), "/")
		records = append(records, clientRecord{parseAttachment(name), address})
	}
	return records, nil
}

// activeClients returns the recorded clients that are not revoked, of the volumes whose names begin with start.
func (c Client) activeClients(ctx context.Context, start string) ([]clientRecord, error) {
	records, err := c.records(ctx, start)
	if err != nil {
		return nil, err
	}
	return c.withoutRevoked(ctx, records)
}

func (c Client) withoutRevoked(ctx context.Context, records []clientRecord) ([]clientRecord, error) {
	if len(records) == 0 {
		return nil, nil
	}
	all, err := c.Attachments(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(records, func(r clientRecord) bool {
		revoked, exists := all[r.Attachment]
		return revoked || !exists
	}), nil
}

// Evicted returns the attachments that are not revoked, but have a client on the blocklist. Ceph or an administrator has
// put it there, and it can neither read nor write.
func (c Client) Evicted(ctx context.Context) (evicted []Attachment, _ error) {
	records, err := c.records(ctx, "")
	if err != nil || len(records) == 0 {
		return nil, err
	}
	ends, err := c.blocklist(ctx)
	if err != nil {
		return nil, err
	}
	// Release adds a short entry, perhaps after the records were read.
	listed := slices.DeleteFunc(records, func(r clientRecord) bool { return !lastsFor(ends[r.address], sessionExpiry) })
	active, err := c.withoutRevoked(ctx, listed)
	if err != nil {
		return nil, err
	}
	for _, r := range active {
		evicted = append(evicted, r.Attachment)
	}
	return evicted, nil
}

// lastsFor reports whether an entry on the blocklist ends after the given time from now. A missing entry has the end "".
func lastsFor(end string, duration time.Duration) bool {
	at, err := time.Parse(blocklistTimeLayout, end)
	return err == nil && time.Until(at) > duration
}

// block puts the recorded clients of some attachments of a volume on the blocklist, and returns those that are not released.
func (c Client) block(ctx context.Context, volume string, attachments []Attachment) (blocked []clientRecord, _ error) {
	return c.blockExcept(ctx, volume, attachments, nil)
}

// RenewBlocks puts the clients of revoked attachments on the blocklist again if they are missing from it. Ceph never changes
// the end of an entry, so one that Ceph added before the revocation, when it evicted the client, ends early.
//
// An evicted client of a FileSystem would then write its old cache beside the volume's other clients. It is therefore
// revoked in time for its tickets to expire first. An entry that is too short for that is replaced.
//
// It returns the time at which the caller must call it again, or the zero time.
func (c Client) RenewBlocks(ctx context.Context) (next time.Time, _ error) {
	records, err := c.records(ctx, "")
	if err != nil || len(records) == 0 {
		return next, err
	}
	ends, err := c.blocklist(ctx)
	if err != nil {
		return next, err
	}
	for _, r := range records {
		if end, err := time.Parse(blocklistTimeLayout, ends[r.address]); err == nil && (next.IsZero() || end.Before(next)) {
			next = end
		}
	}
	all, err := c.attachmentRights(ctx)
	if err != nil {
		return next, err
	}
	var revoked []Attachment
	var short []clientRecord
	for _, r := range records {
		end, isListed := ends[r.address]
		user := all[r.Attachment]
		if user.toFileSystem && isListed && !lastsFor(end, revocationLead) {
			if err := c.withdrawRights(ctx, r.Attachment); err != nil {
				return next, err
			}
			user = rights{revoked: true, revokedAt: time.Now()}
		}
		if !user.revoked {
			continue
		}
		revoked = append(revoked, r.Attachment)
		if isListed && isClientAddress(r.address) && !lastsFor(end, time.Until(user.revokedAt.Add(ticketLifetime))) {
			short = append(short, r)
		}
	}
	if _, err := c.blockExcept(ctx, "", revoked, slices.Collect(maps.Keys(ends))); err != nil || len(short) == 0 {
		return next, err
	}
	if soon := time.Now().Add(shortEntryInterval); soon.Before(next) {
		next = soon
	}
	return next, c.replaceShortEntries(ctx, short)
}

// blocklist returns the end of each address's entry, in blocklistTimeLayout.
func (c Client) blocklist(ctx context.Context) (map[string]string, error) {
	osdMap, err := query[struct{ Blocklist map[string]string }](ctx, c, "ceph", "osd", "dump")
	if err != nil {
		return nil, fmt.Errorf("read Ceph's blocklist: %w", err)
	}
	return osdMap.Blocklist, nil
}

func (c Client) blockExcept(ctx context.Context, volume string, attachments []Attachment, listed []string) (blocked []clientRecord, _ error) {
	if len(attachments) == 0 {
		return nil, nil
	}
	records, err := c.records(ctx, volume)
	if err != nil {
		return nil, err
	}
	records = slices.DeleteFunc(records, func(r clientRecord) bool {
		return !slices.Contains(attachments, r.Attachment) || !isClientAddress(r.address) || slices.Contains(listed, r.address)
	})
	if len(records) == 0 {
		return nil, nil
	}
	for _, r := range records {
		if err := c.blockFor(ctx, r, blocklistDuration); err != nil {
			return nil, err
		}
	}
	current, err := c.records(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		if slices.Contains(current, r) {
			blocked = append(blocked, r)
			continue
		}
		// The node has released the client meanwhile, so nothing else would end the new entry.
		if err := c.unblock(ctx, r, current, false); err != nil {
			return nil, err
		}
	}
	return blocked, nil
}

// checkBlocksOutlastTickets returns an error if Ceph has added a client's entry first, and that entry ends while the client's
// tickets may be valid.
//
// Ceph cannot lengthen an entry, and a client could write between a removal and an addition. So RenewBlocks must
// replace or renew the entry before another node gets the volume.
func (c Client) checkBlocksOutlastTickets(ctx context.Context, clients []clientRecord, revokedAt map[Attachment]time.Time) error {
	if len(clients) == 0 {
		return nil
	}
	ends, err := c.blocklist(ctx)
	if err != nil {
		return err
	}
	for _, r := range clients {
		end, err := time.Parse(blocklistTimeLayout, ends[r.address])
		if err != nil {
			return fmt.Errorf("the entry of the client %s of %s on Ceph's blocklist has just ended: try again", r.address, r.Node)
		}
		if end.Before(revokedAt[r.Attachment].Add(ticketLifetime)) {
			return fmt.Errorf("the node %s %w until %s, so the volume %s waits until that entry can be renewed: "+
				"if that node is switched off, run `ceph osd blocklist rm %s`", r.Node, ErrShortBlock, end.UTC().Format(time.RFC3339), r.Volume, r.address)
		}
	}
	return nil
}

// unblock ends a client's entry on the blocklist, at once or when its session has expired. A node chooses the addresses
// that it records, so an address stays if one of all records gives it to another node.
func (c Client) unblock(ctx context.Context, r clientRecord, all []clientRecord, sessionClosed bool) error {
	alsoOfOther := func(other clientRecord) bool { return other.address == r.address && other.Node != r.Node }
	if !isClientAddress(r.address) || slices.ContainsFunc(all, alsoOfOther) {
		return nil
	}
	if err := c.ceph(ctx, "osd", "blocklist", "rm", r.address); err != nil {
		return fmt.Errorf("take the client %s of %s off Ceph's blocklist: %w", r.address, r.Node, err)
	}
	if sessionClosed {
		return nil
	}
	return c.blockFor(ctx, r, sessionExpiry)
}

// blockFor has no effect on an address that is on the blocklist.
func (c Client) blockFor(ctx context.Context, r clientRecord, duration time.Duration) error {
	if err := c.ceph(ctx, "osd", "blocklist", "add", r.address, strconv.Itoa(int(duration.Seconds()))); err != nil {
		return fmt.Errorf("put the client %s of %s on Ceph's blocklist: %w", r.address, r.Node, err)
	}
	return nil
}
