//go:build system

package ceph_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
)

// blocklist returns the end of each address's entry.
func blocklist(t *testing.T, c *cephtest.Cluster) map[string]string {
	t.Helper()
	return readOSDMap(t, c).Blocklist
}

// lastingBlocks counts the entries on the blocklist that outlast Ceph's own by far.
func lastingBlocks(t *testing.T, c *cephtest.Cluster) (count int) {
	t.Helper()
	for _, until := range blocklist(t, c) {
		if until > time.Now().AddDate(1, 0, 0).Format(time.DateOnly) {
			count++
		}
	}
	return count
}

func wantLastingBlocks(t *testing.T, c *cephtest.Cluster, want int) {
	t.Helper()
	if got := lastingBlocks(t, c); got != want {
		t.Errorf("got %d lasting entries on the blocklist, want %d", got, want)
	}
}

// wantShutOut resumes a frozen client, which must not overwrite the text of its successor. If ceph-fuse has missed a
// failover of the metadata server, its write hangs instead of failing.
func wantShutOut(t *testing.T, old, successor nodeClient) {
	t.Helper()
	must(t, successor.write("new"))
	must(t, old.signal(syscall.SIGCONT))
	defer time.AfterFunc(10*time.Second, func() { _ = old.signal(syscall.SIGKILL) }).Stop()
	_, mayHang := old.(*fuseClient)
	if err := old.write("stale"); err == nil || !mayHang && !strings.Contains(err.Error(), fmt.Sprintf("errno %d", syscall.ESHUTDOWN)) {
		t.Errorf("the old client's write: got %v, want it refused by the blocklist", err)
	}
	wantText(t, successor, "new")
}

func testRevoke(t *testing.T, c *cephtest.Cluster, v ceph.Volumes, prefix string) {
	ctx, blocks := t.Context(), lastingBlocks(t, c)
	revoked, other := attachment(prefix+"-revoked", "a"), attachment(prefix+"-other", "a")
	must(t, errors.Join(v.Create(ctx, revoked.Volume, mib, nil), v.Create(ctx, other.Volume, mib, nil)))
	old, bystander := attach(t, v, revoked), attach(t, v, other)
	must(t, old.write("acknowledged"))
	must(t, old.signal(syscall.SIGSTOP))
	twice(t, func() error { return v.Revoke(ctx, revoked.Volume, revoked.Is) })
	successor := attach(t, v, attachment(revoked.Volume, "a.b"))
	wantText(t, successor, "acknowledged")
	wantShutOut(t, old, successor)
	must(t, bystander.write("the node's other volume still works"))
	wantLastingBlocks(t, c, blocks+1)

	old.close()
	must(t, c.Admin.Release(ctx, revoked, false))
	wantLastingBlocks(t, c, blocks)
	must(t, successor.write("last"))
	wantText(t, attach(t, v, attachment(revoked.Volume, revoked.Node)), "last")
}

func testOneWriter(t *testing.T, c *cephtest.Cluster) {
	ctx, pool, blocks := t.Context(), c.BlockPool, lastingBlocks(t, c)
	earlier, first, second := attachment("moving", "a"), attachment("moving", "a"), attachment("moving", "b")
	must(t, pool.Create(ctx, first.Volume, mib, nil))
	old := attach(t, pool, first)
	must(t, c.Admin.Release(ctx, earlier, true)) // This is the late call of a deposed leader.
	must(t, old.write("old"))
	must(t, old.signal(syscall.SIGSTOP))
	wantShutOut(t, old, attach(t, pool, second))
	wantLastingBlocks(t, c, blocks+1)
	c.Run(t, "ceph", "osd", "blocklist", "clear") // This stands for the end of an entry that Ceph has added first.
	_, err := c.Admin.RenewBlocks(ctx)
	must(t, err)
	wantLastingBlocks(t, c, blocks+1)
	if next, err := c.Admin.RenewBlocks(ctx); err != nil || !next.After(time.Now()) {
		t.Errorf("got the next renewal at %v and error %v, want the end of the new entry", next, err)
	}
	got, err := c.Admin.Attachments(ctx)
	maps.DeleteFunc(got, func(a ceph.Attachment, _ bool) bool { return a.Volume != first.Volume })
	if err != nil || !maps.Equal(got, map[ceph.Attachment]bool{first: true, second: false}) {
		t.Errorf("got the attachments %v and error %v, want %v and the revoked %v", got, err, second, first)
	}
}

// testEvictionLasts adds a blocklist entry without a duration, as a metadata server does when it evicts a client.
func testEvictionLasts(t *testing.T, c *cephtest.Cluster) {
	const address = "127.0.0.1:0/4711"
	c.Run(t, "ceph", "osd", "blocklist", "add", address)
	if until := blocklist(t, c)[address]; until < time.Now().AddDate(0, 0, 28).Format(time.DateOnly) {
		t.Errorf("got an entry until %q, want one for 30 days", until)
	}
}

func testEvictionIgnoresSlowOSDs(t *testing.T, c *cephtest.Cluster) {
	const option = "defer_client_eviction_on_laggy_osds"
	var settings map[string]string
	must(t, json.Unmarshal([]byte(c.Run(t, "ceph", "tell", "mds."+c.FileSystem.Name+":0", "config", "get", option)), &settings))
	if got := settings[option]; got != "false" {
		t.Errorf("got %s = %q on the active metadata server, want false", option, got)
	}
}

// testUnsafeSettings goes from the settings of an external cluster to those of Tripod by the commands in the messages.
func testUnsafeSettings(t *testing.T, c *cephtest.Cluster) {
	problems := func(want int) []string {
		t.Helper()
		got, err := c.Admin.UnsafeSettings(t.Context())
		if err != nil || len(got) != want {
			t.Fatalf("got the problems %q and error %v, want %d problems", got, err, want)
		}
		return got
	}
	problems(0)
	c.Run(t, "ceph", "config", "rm", "mon", "mon_osd_blocklist_default_expire")
	c.Run(t, "ceph", "config", "set", "mds", "defer_client_eviction_on_laggy_osds", "true")
	c.Run(t, "ceph", "config", "set", "mds", "mds_session_blocklist_on_timeout", "false")
	c.Run(t, "ceph", "config", "set", "mds", "mds_session_blocklist_on_evict", "false")
	for _, problem := range problems(4) {
		fix := strings.Fields(strings.Split(problem, "`")[1])
		c.Run(t, fix[0], fix[1:]...)
	}
	problems(0)

	c.Run(t, "ceph", "config", "set", "global", "mon_osd_blocklist_default_expire", "600")
	c.Run(t, "ceph", "config", "rm", "mon", "mon_osd_blocklist_default_expire")
	if changed, err := c.Admin.RequireLongEvictions(t.Context()); changed || err == nil {
		t.Errorf("got changed=%t and error %v, want an error for an administrator's short value", changed, err)
	}
	c.Run(t, "ceph", "config", "rm", "global", "mon_osd_blocklist_default_expire")
	if changed, err := c.Admin.RequireLongEvictions(t.Context()); !changed || err != nil {
		t.Errorf("got changed=%t and error %v, want Ceph's default replaced", changed, err)
	}
	problems(0)
	testEvictionLasts(t, c)
}

func testRevokeDuringRegister(t *testing.T, c *cephtest.Cluster) {
	ctx, a, blocks := t.Context(), attachment("registering", "a"), lastingBlocks(t, c)
	must(t, c.BlockPool.Create(ctx, a.Volume, mib, nil))
	access, err := c.BlockPool.Grant(ctx, a)
	must(t, err)
	register := func() error { return access.Register(ctx, a, "127.0.0.1:0/1") }
	if interleave(t, "ceph", "set", register, func() { must(t, c.BlockPool.Revoke(ctx, a.Volume, a.Is)) }) == nil {
		t.Error("Register has succeeded after the attachment was revoked")
	}
	// The node may never return, so its revoked attachment does not keep the volume. Its client must stay shut out.
	must(t, c.BlockPool.Delete(ctx, a.Volume))
	wantLastingBlocks(t, c, blocks+1)
}

func testReleaseDuringRevoke(t *testing.T, c *cephtest.Cluster) {
	ctx, blocks := t.Context(), lastingBlocks(t, c)
	must(t, c.BlockPool.Create(ctx, "releasing", mib, nil))
	register := func(address string) ceph.Attachment {
		a := attachment("releasing", "a")
		access, err := c.BlockPool.Grant(ctx, a)
		must(t, err)
		must(t, access.Register(ctx, a, address))
		return a
	}
	a := register("127.0.0.1:0/2")
	revoke := func() error { return c.BlockPool.Revoke(ctx, a.Volume, a.Is) }
	release := func() error { return c.Admin.Release(ctx, a, true) }
	must(t, interleave(t, "ceph", "dump", revoke, func() { must(t, release()) }))
	wantLastingBlocks(t, c, blocks)
	a = register("127.0.0.1:0/3")
	must(t, interleave(t, "ceph", "blocklist rm", release, func() { must(t, revoke()) }))
	wantLastingBlocks(t, c, blocks)

	// Ceph would keep the end of the short entries that these races leave.
	c.Run(t, "ceph", "osd", "blocklist", "rm", "127.0.0.1:0/2")
	c.Run(t, "ceph", "osd", "blocklist", "rm", "127.0.0.1:0/3")
	// This is what a revocation leaves if it is interrupted after its late entry.
	c.Run(t, "ceph", "osd", "blocklist", "add", "127.0.0.1:0/3", "315360000")
	a = register("127.0.0.1:0/2") // A new client has a released address.
	must(t, revoke())
	must(t, c.Admin.FinishReleases(ctx, time.Now()))
	wantLastingBlocks(t, c, blocks+1)
	must(t, release())
	wantLastingBlocks(t, c, blocks)
	must(t, c.Admin.FinishReleases(ctx, time.Now().Add(2*time.Hour)))
	if got := c.Run(t, "ceph", "config-key", "ls"); strings.Contains(got, "tripod/released/") {
		t.Errorf("got %s after two hours, want no released client", got)
	}
}

func testNodeRights(t *testing.T, c *cephtest.Cluster) {
	ctx := t.Context()
	own, foreign := attachment("own", "a"), attachment("own-2", "a")
	must(t, errors.Join(c.BlockPool.Create(ctx, own.Volume, mib, nil), c.BlockPool.Create(ctx, foreign.Volume, mib, nil)))
	access, err := c.BlockPool.Grant(ctx, own)
	must(t, err)
	_, err = cephtest.Run(t, access.Client, "rbd", "info", access.Path)
	must(t, err)
	records := "tripod/clients/" + own.String()
	for _, command := range []string{
		"rbd info " + c.BlockPool.Name + "/own-2/data", "ceph auth ls", "ceph config-key dump", "ceph osd blocklist rm 127.0.0.1:0/1",
		"ceph osd blocklist add 192.0.2.1:0/0", "ceph osd blocklist add 192.0.2.1:6800/1", "ceph osd blocklist range add 192.0.2.0/24",
		"ceph osd blocklist range add 192.0.2.0:0/24", "ceph osd blocklist add 192.0.2.1:0/4294967296",
		"ceph osd blocklist add [2001:db8::1]x:0/1000",
		"ceph config-key rm " + records + "/x", "ceph config-key set " + records + "b/127.0.0.1:0/1",
	} {
		words := strings.Fields(command)
		if _, err := cephtest.Run(t, access.Client, words[0], words[1:]...); err == nil || !strings.Contains(err.Error(), "denied") && !strings.Contains(err.Error(), "not permitted") {
			t.Errorf("%s: got %v, want it denied", command, err)
		}
	}
	for _, address := range []string{"192.0.2.1:0/1000", "192.0.2.1:0/999999999", "192.0.2.1:0/3999999999", "[2001:db8::1]:0/4294966999"} {
		_, err = cephtest.Run(t, access.Client, "ceph", "osd", "blocklist", "add", address)
		must(t, err)
	}
	blocks := lastingBlocks(t, c)
	_, err = cephtest.Run(t, access.Client, "ceph", "config-key", "set", records+"/127.0.0.1:0/0")
	must(t, errors.Join(err, c.BlockPool.Revoke(ctx, own.Volume, own.Is)))
	wantLastingBlocks(t, c, blocks) // That address would stand for the whole host.
}

func testEncryption(t *testing.T, c *cephtest.Cluster) {
	log := t.TempDir() + "/log"
	c.Run(t, "rbd", "--debug-ms=1", "--log-file="+log, "namespace", "ls", c.BlockPool.Name)
	text, err := os.ReadFile(log)
	must(t, err)
	connections := regexp.MustCompile(`(?m)^.*\.ready entity=(mon|osd).*$`).FindAllString(string(text), -1)
	if !strings.Contains(strings.Join(connections, ""), "entity=osd") {
		t.Fatalf("got no connection to an OSD in the log:\n%s", text)
	}
	for _, line := range connections {
		if !strings.Contains(line, " secure ") {
			t.Errorf("got an unencrypted connection: %s", line)
		}
	}
}

func testMarkDead(t *testing.T, c *cephtest.Cluster) {
	ctx, old := t.Context(), attachment("failover", "a")
	must(t, c.FileSystem.Create(ctx, old.Volume, mib, nil))
	client := attach(t, c.FileSystem, old)
	must(t, client.write("acknowledged"))
	var fs struct {
		MDSMap struct {
			Info map[string]struct{ Name string }
		}
	}
	must(t, json.Unmarshal([]byte(c.Run(t, "ceph", "fs", "get", c.FileSystem.Name, "--format=json")), &fs))
	if len(fs.MDSMap.Info) != 1 {
		t.Fatalf("got the active metadata servers %v, want one", fs.MDSMap.Info)
	}
	daemons, err := c.Admin.Daemons(ctx)
	must(t, err)
	must(t, c.Admin.MarkDead(ctx, daemons, "host-without-daemons"))
	blocks := lastingBlocks(t, c)
	must(t, client.signal(syscall.SIGSTOP))
	began := time.Now()
	for _, active := range fs.MDSMap.Info {
		c.Freeze(t, active.Name)
		twice(t, func() error { return c.Admin.MarkDead(ctx, daemons, active.Name) })
	}
	must(t, c.FileSystem.Revoke(ctx, old.Volume, old.Is))
	successor := attach(t, c.FileSystem, attachment(old.Volume, "b"))
	wantText(t, successor, "acknowledged")
	t.Logf("another node read the volume %v after the host froze", time.Since(began).Round(100*time.Millisecond))
	wantShutOut(t, client, successor)
	wantLastingBlocks(t, c, blocks+1)
}

func testSnapshotOfSilentNode(t *testing.T, c *cephtest.Cluster) {
	ctx, pool, a := t.Context(), c.BlockPool, attachment("silent", "a")
	must(t, pool.Create(ctx, a.Volume, mib, nil))
	client := attach(t, pool, a)
	must(t, client.write("before"))
	must(t, client.signal(syscall.SIGSTOP))
	snapshot := ceph.Snapshot{Volume: a.Volume, Name: "during"}
	for _, err := range []error{pool.CreateSnapshot(ctx, snapshot), pool.Expand(ctx, a.Volume, 2*mib)} {
		if err == nil || !strings.Contains(err.Error(), "the node a has the volume open") {
			t.Errorf("got %v, want an error that names the silent node", err)
		}
	}
	must(t, client.signal(syscall.SIGCONT))
	must(t, client.write("after"))

	// The lock of a node that has rebooted must not prevent a snapshot.
	must(t, client.signal(syscall.SIGKILL))
	must(t, c.Admin.Release(ctx, a, true))
	must(t, pool.CreateSnapshot(ctx, snapshot))
}

// testShortEntry begins with the entry that an external cluster adds when it evicts a client.
func testShortEntry(t *testing.T, c *cephtest.Cluster) {
	const address = "127.0.0.1:0/5"
	ctx, a, blocks := t.Context(), attachment("evicted", "a"), lastingBlocks(t, c)
	wantEvicted := func(want bool) {
		t.Helper()
		if got, err := c.Admin.Evicted(ctx); err != nil || slices.Contains(got, a) != want {
			t.Errorf("got the evicted attachments %v and error %v, want %v among them: %t", got, err, a, want)
		}
	}
	must(t, c.BlockPool.Create(ctx, a.Volume, mib, nil))
	access, err := c.BlockPool.Grant(ctx, a)
	must(t, err)
	must(t, access.Register(ctx, a, address))
	wantEvicted(false)
	c.Run(t, "ceph", "osd", "blocklist", "add", address, "3600")
	wantEvicted(true)
	end := blocklist(t, c)[address]
	for range 2 { // The second call finds the rights withdrawn.
		err := c.BlockPool.Revoke(ctx, a.Volume, a.Is)
		if !errors.Is(err, ceph.ErrShortBlock) || !strings.Contains(err.Error(), "ceph osd blocklist rm "+address) {
			t.Errorf("got %v, want an error with the next step", err)
		}
	}
	if got := blocklist(t, c)[address]; got != end {
		t.Errorf("got an entry until %q, want the one until %s to stay", got, end)
	}
	wantEvicted(false)

	// A day later, the client has no tickets anymore.
	revokeAt := func(at time.Time) {
		c.Run(t, "ceph", "auth", "caps", "client.tripod."+a.String(), "mon", "allow r", "osd", fmt.Sprint("allow r namespace=tripod-revoked-", at.Unix()))
	}
	revokeAt(time.Now().Add(-24 * time.Hour))
	must(t, c.BlockPool.Revoke(ctx, a.Volume, a.Is))
	revokeAt(time.Now())

	c.Run(t, "ceph", "osd", "blocklist", "rm", address) // This stands for the end of the entry.
	must(t, c.BlockPool.Revoke(ctx, a.Volume, a.Is))
	wantLastingBlocks(t, c, blocks+1)
}

func testEvictedSharedClient(t *testing.T, c *cephtest.Cluster) {
	ctx, fs := t.Context(), c.FileSystem
	must(t, fs.Create(ctx, "evicted-shared", mib, nil))
	for _, entry := range []struct {
		address, seconds string
		wantRevoked      bool
	}{
		{address: "127.0.0.1:0/6", seconds: "2592000"},
		{address: "127.0.0.1:0/7", seconds: "150000", wantRevoked: true},
	} {
		a := attachment("evicted-shared", "a")
		access, err := fs.Grant(ctx, a)
		must(t, err)
		must(t, access.Register(ctx, a, entry.address))
		c.Run(t, "ceph", "osd", "blocklist", "add", entry.address, entry.seconds)
		_, err = c.Admin.RenewBlocks(ctx)
		must(t, err)
		if got, err := c.Admin.Attachments(ctx); err != nil || got[a] != entry.wantRevoked {
			t.Errorf("an entry for %s s: got revoked=%t and error %v, want %t", entry.seconds, got[a], err, entry.wantRevoked)
		}
		must(t, fs.Revoke(ctx, a.Volume, a.Is))
	}
}

// testAddressesArePrivate reads what Ceph shows to a node, while two volumes of another node are in use.
func testAddressesArePrivate(t *testing.T, c *cephtest.Cluster) {
	ctx := t.Context()
	var users []ceph.Client
	for i, v := range []ceph.Volumes{c.BlockPool, c.FileSystem} {
		own, foreign := attachment(fmt.Sprint("reader-", i), "a"), attachment(fmt.Sprint("private-", i), "b")
		must(t, errors.Join(v.Create(ctx, own.Volume, mib, nil), v.Create(ctx, foreign.Volume, mib, nil)))
		must(t, attach(t, v, foreign).write("text"))
		must(t, v.CreateSnapshot(ctx, ceph.Snapshot{Volume: foreign.Volume, Name: "s"}))
		access, err := v.Grant(ctx, own)
		must(t, err)
		users = append(users, access.Client)
	}
	addresses := regexp.MustCompile(`:0/\d+`).FindAllString(c.Run(t, "ceph", "config-key", "dump", "tripod/clients/private-"), -1)
	if len(addresses) != 2 {
		t.Fatalf("got the addresses %q, want two", addresses)
	}
	image, monitors := c.BlockPool.Name+"/private-0/data", []string{"ceph report", "ceph log last 10000 debug *", "ceph config-key dump"}
	for i, commands := range [][]string{
		{"rbd status " + image, "rbd lock ls " + image},
		{"ceph tell mds." + c.FileSystem.Name + ":0 session ls"},
	} {
		for _, command := range slices.Concat(monitors, commands) {
			words := strings.Fields(command)
			out, _ := cephtest.Run(t, users[i], words[0], words[1:]...) // Ceph denies some of them.
			if slices.ContainsFunc(addresses, func(address string) bool { return strings.Contains(out, address) }) {
				t.Errorf("%s shows one of the addresses %q to %s, want none", command, addresses, users[i].User)
			}
		}
	}
}

func testStaleLock(t *testing.T, c *cephtest.Cluster) {
	before := attachment("rebooted", "a")
	must(t, c.BlockPool.Create(t.Context(), before.Volume, mib, nil))
	client := attach(t, c.BlockPool, before)
	must(t, client.write("before"))
	must(t, client.signal(syscall.SIGKILL))
	must(t, c.Admin.Release(t.Context(), before, true))
	must(t, attach(t, c.BlockPool, attachment(before.Volume, before.Node)).write("after"))
}
