package service

import (
	"context"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	bondInterval = 10 * time.Second
	// LACP drops a partner that keeps its carrier after three missed messages, which come every 30 seconds or every second.
	slowLACPTimeout = 90 * time.Second
	fastLACPTimeout = 3 * time.Second
	// defaultARPMissedMax also applies to kernels without the setting arp_missed_max.
	defaultARPMissedMax = 2
)

// reportBonds reads the host's bonds until ctx ends.
func reportBonds(ctx context.Context, report func([]fencing.Bond)) {
	read := func() { report(readBonds(os.DirFS("/sys/class/net"))) }
	read()
	repeat(ctx, bondInterval, read)
}

// readBonds returns the bonds that can fail over, given the contents of /sys/class/net.
func readBonds(interfaces fs.FS) (bonds []fencing.Bond) {
	dirs, _ := fs.Glob(interfaces, "*/bonding") // It fails only for an invalid pattern.
	for _, dir := range dirs {
		read := func(name string) string {
			data, _ := fs.ReadFile(interfaces, path.Join(dir, name)) // An unreadable bond counts as unmonitored.
			return strings.TrimSpace(string(data))
		}
		number := func(name string) time.Duration {
			n, _ := strconv.Atoi(read(name)) // A missing setting is 0.
			return time.Duration(n)
		}
		if members, err := fs.ReadFile(interfaces, path.Join(dir, "slaves")); err == nil && len(strings.Fields(string(members))) < 2 {
			continue
		}
		bond := fencing.Bond{Name: path.Dir(dir)}
		if interval := number("miimon"); interval > 0 {
			bond.Failover = (interval + number("downdelay")) * time.Millisecond
		} else {
			bond.Failover = number("arp_interval") * (max(number("arp_missed_max"), defaultARPMissedMax) + 1) * time.Millisecond
		}
		if strings.HasPrefix(read("mode"), "802.3ad") {
			bond.Failover = max(bond.Failover, fastLACPTimeout)
			if bond.SlowLACP = !strings.HasPrefix(read("lacp_rate"), "fast"); bond.SlowLACP {
				bond.Failover = max(bond.Failover, slowLACPTimeout)
			}
		}
		bonds = append(bonds, bond)
	}
	return bonds
}
