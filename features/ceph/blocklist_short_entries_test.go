//go:build system

package ceph_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

type osdMap struct {
	Epoch     int
	Blocklist map[string]string
}

// readOSDMap returns the current map unless an epoch is given.
func readOSDMap(t *testing.T, c *cephtest.Cluster, epoch ...string) (m osdMap) {
	t.Helper()
	must(t, json.Unmarshal([]byte(c.Run(t, "ceph", append([]string{"--format=json", "osd", "dump"}, epoch...)...)), &m))
	return m
}

// testShortEntryIsReplaced has evicted clients on two hosts without a connection, and one on the host of Ceph's daemons.
func testShortEntryIsReplaced(t *testing.T, c *cephtest.Cluster) {
	const connected, connectedHost = "127.0.0.1:0/8", "127.0.0.1:0/0"
	silent := map[string]string{"192.0.2.7:0/8": "192.0.2.7:0/0", "[2001:db8::7]:0/8": "[2001:db8::7]:0/0"}
	ctx, blocks := t.Context(), lastingBlocks(t, c)
	must(t, c.FileSystem.Create(ctx, "short", mib, nil))
	evict := func(address string) {
		a := attachment("short", "a")
		access, err := c.FileSystem.Grant(ctx, a)
		must(t, err)
		must(t, access.Register(ctx, a, address))
		c.Run(t, "ceph", "osd", "blocklist", "add", address, "3600")
	}
	evict(connected)
	for address := range silent {
		evict(address)
	}
	first := readOSDMap(t, c)
	poll.Until(t, cephtest.Timeout, "the silent clients have lasting entries", func() bool { // A new quorum delays that.
		next, err := c.Admin.RenewBlocks(ctx)
		if err != nil || time.Until(next) > time.Minute {
			t.Fatalf("got the next renewal at %v and error %v, want one within a minute", next, err)
		}
		return lastingBlocks(t, c) == blocks+len(silent)
	}, poll.Every(10*time.Second))

	last := readOSDMap(t, c)
	for epoch := first.Epoch; epoch <= last.Epoch; epoch++ {
		ends := readOSDMap(t, c, fmt.Sprint(epoch)).Blocklist
		if ends[connected] != first.Blocklist[connected] || ends[connectedHost] != "" {
			t.Errorf("epoch %d: got the blocklist %v, want no change for the connected host", epoch, ends)
		}
		for address, host := range silent {
			if ends[address] == "" && ends[host] == "" {
				t.Errorf("epoch %d: got the blocklist %v, want %s or its host", epoch, ends, address)
			}
			if epoch == last.Epoch && ends[host] != "" {
				t.Errorf("got the blocklist %v at the end, want no entry for %s", ends, host)
			}
		}
	}
	c.Run(t, "ceph", "osd", "blocklist", "rm", connected) // This stands for the end of the entry.
	_, err := c.Admin.RenewBlocks(ctx)
	must(t, err)
	wantLastingBlocks(t, c, blocks+len(silent)+1)
}
