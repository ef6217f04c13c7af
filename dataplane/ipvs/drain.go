package ipvs

import (
	"bufio"
	"context"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/dataplane"
)

// Drain implements dataplane.Drainer. It keeps the virtual servers that have open connections, and their addresses. New
// connections never reach them, because the other modes apply DNAT before IPVS sees the packet.
func (b *Backend) Drain(ctx context.Context) (open bool, err error) {
	for _, f := range b.families {
		record, err := f.set.list(setServers)
		if err != nil {
			return false, err
		}
		if len(record) == 0 {
			continue
		}
		f.reset()
		if err := f.table.read(record); err != nil {
			return false, err
		}
		if err := b.drainFamily(ctx, f); err != nil {
			return false, fmt.Errorf("%s: %w", f.f, err)
		}
		open = open || len(f.table.virtual) > 0
	}
	return open, nil
}

func (b *Backend) drainFamily(ctx context.Context, f *family) error {
	busy, err := virtualServersWithConnections()
	if err != nil {
		return err
	}
	if err := b.dev.ensure(); err != nil {
		return err
	}
	onDevice, err := b.dev.addrs(f.f)
	if err != nil {
		return err
	}
	keep := &wanted{}
	for k, v := range f.table.virtual {
		if err := ctx.Err(); err != nil {
			return err
		}
		f.set.refs[in(setServers, k)] = 1
		end := f.table.remove
		if busy[k] {
			end = f.table.idle
		}
		if err := end(v.owner, k); err != nil {
			return err
		}
		if a := k.addr.Addr(); busy[k] && onDevice[a] {
			keep.addrs = append(keep.addrs, a)
			f.set.refs[entry{set: setAddrs, addr: a}]++
			f.set.refs[in(setActive, k)]++ // The connection's first packet may be retransmitted.
		}
	}
	b.dev.refs = map[netip.Addr]int{}
	if err := b.syncAddrs(f, map[dataplane.ID]*wanted{{}: keep}); err != nil {
		return err
	}
	if _, err := f.set.ensure(); err != nil {
		return err
	}
	for n := range setTypes {
		if err := f.set.sync(n); err != nil {
			return err
		}
	}
	return nil
}

// virtualServersWithConnections returns the virtual servers that have open connections. It reads the connection table, because the
// servers' counters do not distinguish opening or half-closed connections from closed ones.
func virtualServersWithConnections() (map[serverKey]bool, error) {
	file, err := os.Open("/proc/net/ip_vs_conn")
	if err != nil {
		return nil, fmt.Errorf("list IPVS connections: %w", err)
	}
	defer file.Close()
	protocols := map[string]dataplane.Protocol{"TCP": dataplane.TCP, "SCTP": dataplane.SCTP}
	closedStates := map[string]bool{"TIME_WAIT": true, "CLOSE": true, "CLOSED": true}
	busy := map[serverKey]bool{}
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		// The columns are the protocol, the address and port of the client, virtual server and destination, and the
		// state. Client port 0 marks a persistence template (session affinity).
		w := strings.Fields(lines.Text())
		if len(w) < 8 || protocols[w[0]] == 0 || w[2] == "0000" || closedStates[w[7]] {
			continue
		}
		addr, _ := netip.ParseAddr(w[3])
		if b, err := hex.DecodeString(w[3]); err == nil { // IPv4
			addr, _ = netip.AddrFromSlice(b)
		}
		port, _ := strconv.ParseUint(w[4], 16, 16)
		busy[key(addr, uint16(port), protocols[w[0]])] = true
	}
	return busy, lines.Err()
}
