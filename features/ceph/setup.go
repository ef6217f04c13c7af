package ceph

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// NewKey returns a random key, in the encoding of Ceph's CryptoKey: the type AES, a creation time, the length and the secret.
func NewKey() Key {
	key := make([]byte, 28)
	binary.LittleEndian.PutUint16(key, 1)
	binary.LittleEndian.PutUint16(key[10:], 16)
	_, _ = rand.Read(key[12:]) // It never fails.
	return Key(base64.StdEncoding.EncodeToString(key))
}

// MetadataServerID returns the ID of a host's metadata server, which must not begin with a digit.
func MetadataServerID(host string) string {
	if strings.IndexFunc(host, unicode.IsDigit) == 0 {
		return "host-" + host
	}
	return host
}

// capabilities has those of each kind of daemon, from Ceph's manual deployment guide.
var capabilities = map[string][]string{
	"mgr": {"mon", "allow profile mgr", "osd", "allow *", "mds", "allow *"},
	"mds": {"mon", "allow profile mds", "mgr", "allow profile mds", "osd", "allow rwx", "mds", "allow *"},
	// This is the user client.bootstrap-osd, which the monitors also create by themselves.
	"client": {"mon", "allow profile bootstrap-osd"},
}

// KeyOf returns the key of mon., mgr.ID, mds.ID or client.bootstrap-osd, and creates it if necessary.
func (c Client) KeyOf(ctx context.Context, entity string) (Key, error) {
	kind, _, _ := strings.Cut(entity, ".")
	args := append([]string{"auth", "get-or-create-key", entity}, capabilities[kind]...)
	if kind == "mon" {
		args[1] = "get-key"
	}
	out, err := c.run(ctx, "ceph", args...)
	if err != nil {
		return "", fmt.Errorf("get the key of %s: %w", entity, err)
	}
	return Key(strings.TrimSpace(out)), nil
}

// readLeaseRatio is the share of osd_heartbeat_grace (20 s) for which a failed OSD can delay reads and writes. That time ends
// before the OSD's host can have been fenced.
const readLeaseRatio = "0.4"

// A daemon or client that is connected to a dead monitor gets no new maps until its pings time out. With Ceph's default of
// 30 s, a standby metadata server would learn of its new rank long after fencing. These are in seconds.
const monitorPingInterval, monitorPingTimeout = "2", "6"

// CreatePools creates a pool for RBD and a file system unless they exist. It needs no OSDs.
func (c Client) CreatePools(ctx context.Context, blockPool, fileSystem string) error {
	existing, err := query[[]struct{ Name string }](ctx, c, "ceph", "fs", "ls")
	if err != nil {
		return err
	}
	if slices.Contains(existing, struct{ Name string }{fileSystem}) { // The file system is created last.
		return nil
	}
	metadata, data := fileSystem+".meta", fileSystem+".data"
	commands := [][]string{
		{"config", "set", "mon", "auth_allow_insecure_global_id_reclaim", "false"},
		lengthenEvictions,
		slices.Concat(evictAtOnce, []string{"--force"}),
		{"config", "set", "osd", "osd_pool_default_read_lease_ratio", readLeaseRatio},
		{"config", "set", "global", "mon_client_ping_interval", monitorPingInterval},
		{"config", "set", "global", "mon_client_ping_timeout", monitorPingTimeout},
	}
	for _, pool := range []string{blockPool, metadata, data} {
		commands = append(commands, []string{"osd", "pool", "create", pool})
	}
	commands = append(commands, []string{"osd", "pool", "application", "enable", blockPool, "rbd"}, []string{"fs", "new", fileSystem, metadata, data})
	for _, command := range commands {
		if err := c.ceph(ctx, command...); err != nil {
			return fmt.Errorf("run `ceph %s`: %w", strings.Join(command, " "), err)
		}
	}
	return nil
}

// Contents returns the names of the cluster's pools and file systems.
func (c Client) Contents(ctx context.Context) (pools, fileSystems []string, err error) {
	if pools, err = query[[]string](ctx, c, "ceph", "osd", "pool", "ls"); err != nil {
		return nil, nil, fmt.Errorf("list Ceph's pools: %w", err)
	}
	all, err := query[[]struct{ Name string }](ctx, c, "ceph", "fs", "ls")
	if err != nil {
		return nil, nil, err
	}
	for _, fs := range all {
		fileSystems = append(fileSystems, fs.Name)
	}
	return pools, fileSystems, nil
}

// RemoveMonitor removes a host's monitor, and deletes the keys of its manager and metadata server.
func (c Client) RemoveMonitor(ctx context.Context, host string) error {
	for _, command := range [][]string{{"auth", "rm", "mgr." + host}, {"auth", "rm", "mds." + MetadataServerID(host)}, {"mon", "remove", host}} {
		if err := except(syscall.ENOENT, c.ceph(ctx, command...)); err != nil {
			return fmt.Errorf("remove the monitor of %s: %w", host, err)
		}
	}
	return nil
}

// EmptyDisk makes Ceph move an OSD's data elsewhere. With a CRUSH weight of 0, the OSD's host no longer counts its size.
func (c Client) EmptyDisk(ctx context.Context, id int) error {
	if err := except(syscall.ENOENT, c.ceph(ctx, "osd", "crush", "reweight", "osd."+strconv.Itoa(id), "0")); err != nil {
		return err
	}
	return c.ceph(ctx, "osd", "out", strconv.Itoa(id))
}

// DiskWeight returns an OSD's CRUSH weight, which is usually its size in TiB, or 0 if the OSD does not exist. The monitors
// answer, so the result is current.
func (c Client) DiskWeight(ctx context.Context, id int) (float64, error) {
	tree, err := query[struct {
		Nodes []struct {
			ID     int
			Weight float64 `json:"crush_weight"`
		}
	}](ctx, c, "ceph", "osd", "tree")
	if err != nil {
		return 0, fmt.Errorf("read the weight of the disk %d: %w", id, err)
	}
	for _, node := range tree.Nodes {
		if node.ID == id {
			return node.Weight, nil
		}
	}
	return 0, nil
}

// IsDiskNeeded reports whether any data would have fewer copies without an OSD.
func (c Client) IsDiskNeeded(ctx context.Context, id int) (bool, error) {
	err := c.ceph(ctx, "osd", "safe-to-destroy", strconv.Itoa(id))
	if failedWith(err, syscall.EBUSY) || failedWith(err, syscall.EAGAIN) {
		return true, nil
	}
	if err != nil {
		return true, err
	}
	// The manager discards the statistics of an OSD that is out, so that command only checks that no placement group has it as
	// a member. One that is still peering has not asked for the OSD's copy yet.
	dump, err := query[struct {
		Groups []placementGroup `json:"pg_stats"`
	}](ctx, c, "ceph", "pg", "dump", "pgs_brief")
	if err != nil {
		return true, fmt.Errorf("read Ceph's placement groups: %w", err)
	}
	return len(dump.Groups) == 0 || slices.ContainsFunc(dump.Groups, func(g placementGroup) bool { return !g.isCleanWithout(id) }), nil
}

type placementGroup struct {
	State      string
	Up, Acting []int
}

// isCleanWithout reports whether other OSDs have all copies of the group.
func (g placementGroup) isCleanWithout(osd int) bool {
	states := strings.Split(g.State, "+")
	return slices.Contains(states, "active") && slices.Contains(states, "clean") && !slices.Contains(slices.Concat(g.Up, g.Acting), osd)
}

// PurgeDisk removes a stopped OSD from the cluster. Ceph refuses that while it needs the OSD.
func (c Client) PurgeDisk(ctx context.Context, d cephapi.Disk) error {
	id := strconv.Itoa(d.ID)
	purge := []string{"osd", "purge", id}
	if d.Host == "" { // This needs no healthy cluster, and Ceph refuses it for an OSD that has ever run.
		purge = []string{"osd", "purge-new", id, "--yes-i-really-mean-it"}
	}
	for _, command := range [][]string{{"config", "rm", "osd." + id, "osd_memory_target"}, {"osd", "down", id}, purge} {
		if err := c.ceph(ctx, command...); err != nil {
			return fmt.Errorf("remove the disk %s: %w", id, err)
		}
	}
	return nil
}
