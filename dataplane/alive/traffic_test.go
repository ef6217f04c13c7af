package alive

import (
	"net/netip"
	"testing"
	"time"
)

// TestTable_BoundsPacketsInALargeCluster counts the pings, hints and dials beyond the pings to monitored hosts.
func TestTable_BoundsPacketsInALargeCluster(t *testing.T) {
	const hosts, rackSize = 500, 20
	c := newSimulation(t, hosts, defaultFanout)
	rack := c.addrs[400 : 400+rackSize]
	run := func(event string, d time.Duration, maxPerHost int) {
		t.Helper()
		c.extraPackets, c.mostPacketsInARound = 0, 0
		c.run(d)
		t.Logf("%s: %d packets in %v, at most %d from one host in a round", event, c.extraPackets, d, c.mostPacketsInARound)
		if c.extraPackets > maxPerHost*hosts {
			t.Errorf("%s: got %d packets per host, want at most %d", event, c.extraPackets/hosts, maxPerHost)
		}
	}
	run("all hosts start", 1800*time.Millisecond, hosts)
	run("idle", 300*time.Millisecond, 0)

	c.dropsPacket = func(a, b netip.Addr) bool { return a == rack[0] || b == rack[0] }
	run("a link is down", 900*time.Millisecond, 10)
	c.dropsPacket = nil
	run("the link is back", 900*time.Millisecond, 10)
	c.expectSilent("after the link is back")

	for _, a := range rack {
		c.poweredOff[a], c.nodedDown[a] = true, true
	}
	run("a rack dies", 1350*time.Millisecond, 11*rackSize)
	c.expectSilent("1.35 s after the rack died", rack...)
	run("the rack stays off", maxBriefOutage+pingInterval, rackSize)

	for _, a := range rack {
		c.poweredOff[a], c.tables[a] = false, newTable(a, defaultFanout)
	}
	run("the rack boots", 900*time.Millisecond, 10*rackSize)
	// Each host sends one ping and one dial to each booting host, whose monitors dial in every round.
	monitorDials := rackSize * defaultFanout * int(bootRecheckInterval/pingInterval+1)
	run("its noded is not running yet", bootRecheckInterval, 2*rackSize+monitorDials/hosts)
	for _, a := range rack {
		delete(c.nodedDown, a)
		c.tables[a].setHosts(c.addrs)
	}
	run("its noded starts", podStatusDelay+time.Second, 12*rackSize)
	c.expectSilent("after the rack has booted")
}

func TestTable_DetectsTheLossOfAThirdOfAllHosts(t *testing.T) {
	c := newSimulation(t, 300, defaultFanout)
	c.run(time.Second)
	for _, a := range c.addrs[:100] {
		c.poweredOff[a] = true
	}
	c.run(1800 * time.Millisecond)
	c.expectSilent("1.8 s after the failure", c.addrs[:100]...)
}

func TestTable_BriefPartitionLeavesNoHostSilent(t *testing.T) {
	for _, size := range []int{1, 10, 75} {
		for rounds := 2; rounds < 14; rounds += 3 {
			c := newSimulation(t, 150, defaultFanout)
			c.run(3 * pingInterval)
			c.dropsPacket = func(a, b netip.Addr) bool { return a.Less(c.addrs[size]) != b.Less(c.addrs[size]) }
			c.run(time.Duration(rounds) * pingInterval)
			c.dropsPacket = nil
			c.run(time.Second)
			c.expectSilent("1 s after the partition healed")
		}
	}
}

func TestTable_HintsAboutAllHostsAreWorkedOffWithinTheLimit(t *testing.T) {
	addrs, now := simulatedAddrs(5000), time.Unix(1e9, 0)
	tab := newTable(addrs[0], defaultFanout)
	tab.setHosts(addrs)
	for _, a := range addrs {
		tab.onReply(a, now)
		for range 2 * defaultFanout {
			tab.onHint(a)
		}
	}
	for range 70 {
		checkRoundLimits(t, tab.evaluateRound(now))
		tab.onReply(tab.monitored[defaultFanout-1].addr, now)
	}
	for _, h := range tab.sortedHosts {
		if !h.monitored && !tab.isSilent(h.addr) {
			t.Fatalf("%s was not checked, want it silent", h.addr)
		}
	}
}

// checkRoundLimits returns the number of packets that a host sends in a round.
func checkRoundLimits(t *testing.T, actions roundActions) int {
	pings, dials, hints := len(actions.hostsToPing), len(actions.hostsToDial), 0
	for _, batch := range actions.hints {
		hints += len(batch.to)
	}
	if limit := defaultFanout + maxProbesPerRound; pings > limit || dials > limit || hints > maxHintsPerRound {
		t.Fatalf("got %d pings, %d dials and %d hints in one round, want at most %d, %[4]d and %d", pings, dials, hints, limit, maxHintsPerRound)
	}
	return pings + dials + hints
}
