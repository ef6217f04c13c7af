package alive

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// simulation holds the tables of all hosts of a cluster, connected by a lossy network.
type simulation struct {
	t              *testing.T
	now            time.Time
	addrs          []netip.Addr
	tables         map[netip.Addr]*table
	poweredOff     map[netip.Addr]bool // hosts without power
	nodedDown      map[netip.Addr]bool // hosts whose noded is unreachable
	dropsPacket    func(a, b netip.Addr) bool
	packetLossRate float64
	rand           *rand.Rand
	pingCount      int

	extraPackets, mostPacketsInARound int // these leave out the pings to monitored hosts
}

func simulatedAddrs(n int) (addrs []netip.Addr) {
	for i := range n {
		addrs = append(addrs, netip.AddrFrom4([4]byte{10, 0, byte(i / 250), byte(1 + i%250)}))
	}
	return addrs
}

func newSimulation(t *testing.T, n, fanout int) *simulation {
	c := &simulation{t: t, now: time.Unix(1e9, 0), tables: map[netip.Addr]*table{}, poweredOff: map[netip.Addr]bool{}, nodedDown: map[netip.Addr]bool{},
		rand: rand.New(rand.NewPCG(1, 2))}
	c.addrs = simulatedAddrs(n)
	for _, a := range c.addrs {
		c.tables[a] = newTable(a, fanout)
		c.tables[a].setHosts(c.addrs)
	}
	return c
}

// reaches reports whether a packet from a is delivered to b.
func (c *simulation) reaches(a, b netip.Addr) bool {
	return !c.poweredOff[a] && !c.poweredOff[b] && (c.dropsPacket == nil || !c.dropsPacket(a, b)) && c.rand.Float64() >= c.packetLossRate
}

func (c *simulation) run(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(pingInterval) {
		for _, a := range c.addrs {
			if c.poweredOff[a] {
				continue
			}
			actions := c.tables[a].evaluateRound(c.now)
			c.pingCount += len(actions.hostsToPing)
			extra := checkRoundLimits(c.t, actions) - len(c.tables[a].monitored)
			c.extraPackets, c.mostPacketsInARound = c.extraPackets+extra, max(c.mostPacketsInARound, extra)
			for _, b := range actions.hostsToPing {
				if c.reaches(a, b) && c.reaches(b, a) {
					c.tables[a].onReply(b, c.now.Add(pingInterval/2))
				}
			}
			for _, batch := range actions.hints {
				for _, b := range batch.to {
					if c.reaches(a, b) {
						c.tables[b].onHint(batch.about)
					}
				}
			}
			for _, b := range actions.hostsToDial {
				if c.reaches(a, b) && !c.nodedDown[b] {
					c.tables[a].onDialResponse(b, true, c.now)
				}
			}
		}
	}
}

// expectSilent checks that every running host considers exactly the given hosts silent.
func (c *simulation) expectSilent(when string, want ...netip.Addr) {
	c.t.Helper()
	for _, a := range c.addrs {
		if c.poweredOff[a] {
			continue
		}
		var got []netip.Addr
		for _, b := range c.addrs {
			if c.tables[a].isSilent(b) {
				got = append(got, b)
			}
		}
		if !slices.Equal(got, want) {
			c.t.Fatalf("%s: host %s considers %v silent, want %v", when, a, got, want)
		}
	}
}

func TestTable_DetectsFailureWithinTwoSeconds(t *testing.T) {
	for _, n := range []int{2, 3, 24, 40} {
		t.Run(fmt.Sprint(n, " hosts"), func(t *testing.T) {
			c := newSimulation(t, n, 8)
			c.run(2 * time.Second)
			c.expectSilent("at first")
			c.pingCount = 0
			c.run(time.Second)
			if most := n * 8 * int(time.Second/pingInterval+1); c.pingCount > most {
				t.Errorf("%d pings a second, want at most %d", c.pingCount, most)
			}
			dead := c.addrs[n/2]
			c.poweredOff[dead] = true
			c.run(1600 * time.Millisecond)
			c.expectSilent("1.6 s after the failure", dead)
			c.run(recheckInterval + 10*time.Second)
			c.expectSilent("long after the failure", dead)

			// The host is switched on: its kernel answers at once, its pods run later.
			c.nodedDown[dead] = true
			c.poweredOff[dead] = false
			c.tables[dead] = newTable(dead, 8)
			c.tables[dead].setHosts(c.addrs)
			c.run(10 * time.Second)
			for _, a := range c.addrs {
				if a != dead && !c.tables[a].isSilent(dead) {
					t.Fatalf("%s sends connections to a host whose noded has not started", a)
				}
			}
			delete(c.nodedDown, dead)
			c.run(podStatusDelay + time.Second)
			c.expectSilent("when its noded runs again")
		})
	}
}

func TestTable_BriefOutageRecoversImmediately(t *testing.T) {
	c := newSimulation(t, 100, 8)
	c.run(2 * time.Second)
	dead := c.addrs[7]
	c.dropsPacket = func(a, b netip.Addr) bool { return a == dead || b == dead }
	c.run(2 * time.Second)
	if !c.tables[c.addrs[1]].isSilent(dead) {
		t.Fatal("a host without a link is not silent")
	}
	c.dropsPacket = nil
	c.run(time.Second)
	c.expectSilent("1 s after the link was back")
}

func TestTable_ToleratesPacketLoss(t *testing.T) {
	c := newSimulation(t, 30, 8)
	c.packetLossRate = 0.01
	for range 12 {
		c.run(10 * time.Second)
		c.expectSilent("with one packet of a hundred lost")
	}
}

// A failure goes unnoticed if a host's monitors die with it, so they must be spread over other racks.
func TestTable_MonitorsSpanRacks(t *testing.T) {
	const rack = 40
	c := newSimulation(t, 1000, defaultFanout)
	for first := 0; first < len(c.addrs); first += rack {
		for _, a := range c.addrs[first : first+rack] {
			others := 0
			for i, b := range c.addrs {
				if h := c.tables[b].hosts[a]; h != nil && h.monitored && (i < first || i >= first+rack) {
					others++
				}
			}
			if others < defaultFanout/2 {
				t.Errorf("%s has %d monitors in other racks, want at least half of its monitors there", a, others)
			}
		}
	}
}

func TestTable_IgnoresHostThatNeverReplied(t *testing.T) {
	c := newSimulation(t, 3, 8)
	c.dropsPacket = func(_, b netip.Addr) bool { return b == c.addrs[0] } // A firewall drops all packets to this host.
	c.run(time.Minute)
	for _, a := range c.addrs[1:] {
		if c.tables[a].isSilent(c.addrs[0]) {
			t.Errorf("%s considers a host that never answered silent", a)
		}
	}
}

func TestTable_HeartbeatOverridesDroppedPings(t *testing.T) {
	c := newSimulation(t, 3, 8)
	c.run(2 * time.Second)
	firewalled, other := c.addrs[0], c.tables[c.addrs[1]]
	c.dropsPacket = func(a, b netip.Addr) bool { return b == firewalled }
	c.run(2 * time.Second)
	if other.onHeartbeat(firewalled, c.now.Add(-2*time.Second)) {
		t.Error("a heartbeat from before the outage cleared the silent state")
	}
	c.run(time.Minute)
	if !other.isSilent(firewalled) || !other.onHeartbeat(firewalled, c.now) || other.isSilent(firewalled) {
		t.Error("want the host silent before its heartbeat and recovered after it")
	}
	c.run(time.Minute)
	if other.isSilent(firewalled) {
		t.Error("the host became silent again, want it exempt")
	}
	c.dropsPacket = nil
	c.run(2 * time.Second)
	c.poweredOff[firewalled] = true
	c.run(2 * time.Second)
	if !other.isSilent(firewalled) {
		t.Error("the failure of a host that had resumed answering pings was not detected")
	}
}

// A host that reaches no other host may itself be partitioned. It uses its local pods, but starts no failover during
// isolationGrace.
func TestTable_PartitionedHostDelaysFailover(t *testing.T) {
	c := newSimulation(t, 4, 8)
	c.run(2 * time.Second)
	me, other := c.addrs[0], c.addrs[1]
	c.dropsPacket = func(a, b netip.Addr) bool { return (a == me) != (b == me) }
	c.run(2 * time.Second)
	if !c.tables[me].isSilent(other) || c.tables[me].isDead(other) {
		t.Error("want the partitioned host to consider the others silent but not dead")
	}
	if !c.tables[other].isDead(me) || c.tables[other].isDead(c.addrs[2]) {
		t.Error("want the other hosts to consider only the partitioned host dead")
	}
	c.run(isolationGrace)
	if !c.tables[me].isDead(other) {
		t.Error("want the other hosts considered dead after isolationGrace")
	}
	c.dropsPacket = nil
	c.run(podStatusDelay + 2*time.Second)
	if c.tables[me].isDead(other) || c.tables[other].isDead(me) {
		t.Error("a host is still considered dead after the partition healed")
	}
}

// One of two hosts is dead and noded restarts on the other. The dead host must stay dead, so that failovers are not
// undone.
func TestTable_RestoreInTwoNodeCluster(t *testing.T) {
	c := newSimulation(t, 2, 8)
	c.run(2 * time.Second)
	me, dead := c.addrs[0], c.addrs[1]
	c.poweredOff[dead] = true
	c.run(isolationGrace + 2*time.Second)
	if !c.tables[me].isDead(dead) {
		t.Fatal("the powered-off host is alive, want dead")
	}
	c.tables[me] = newTable(me, 8)
	c.tables[me].setHosts(c.addrs)
	c.tables[me].restoreDeadHost(dead, c.now)
	for range 20 {
		if !c.tables[me].isDead(dead) {
			t.Fatal("after a restart the powered-off host is alive, want dead")
		}
		c.run(pingInterval)
	}
}

// If noded's port is blocked, a heartbeat to the API is enough for a rebooted host to recover.
func TestTable_HeartbeatCompletesRecovery(t *testing.T) {
	c := newSimulation(t, 3, 8)
	c.run(2 * time.Second)
	host, other := c.addrs[0], c.tables[c.addrs[1]]
	c.nodedDown[host], c.poweredOff[host] = true, true
	c.run(10 * time.Second)
	c.poweredOff[host] = false
	c.run(2 * time.Second)
	other.onHeartbeat(host, c.now.Add(-3*time.Second))
	c.run(podStatusDelay + time.Second)
	if !other.isSilent(host) {
		t.Error("a heartbeat from before the reboot cleared the silent state")
	}
	other.onHeartbeat(host, c.now)
	if !other.isSilent(host) {
		t.Error("the host recovered before podStatusDelay")
	}
	c.run(podStatusDelay + time.Second)
	if other.isSilent(host) {
		t.Error("the host is still silent after a heartbeat and podStatusDelay")
	}
}
