package storespace

import (
	"fmt"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// pressure says how much of the space for objects is left.
type pressure int

const (
	noPressure pressure = iota
	// atLimit keeps the remaining space for the writes that running applications need.
	atLimit
	// reserveUsed means that those writes have used up their space too.
	reserveUsed
)

const advice = "delete or scale down what is not needed, or give the peers more memory"

// usage is the cluster's use of memory and of the store, in bytes.
type usage struct {
	raftfsm.MemoryUsage
	countedPeer  string     // the peer that Used is from
	largestHeap  peerMemory // of all peers, whether or not it counts
	smallestPeer string     // the peer that Capacity is from
	storeSize    int64
}

// memoryLimit leaves the other half for garbage, requests, a restart and the deletion of objects.
func (u usage) memoryLimit() int64 { return u.Capacity / 2 }

func (u usage) memoryPressure() pressure {
	switch {
	case u.Capacity == 0 || u.Used < u.memoryLimit():
		return noPressure
	case u.Used < u.Capacity/8*5:
		return atLimit
	}
	return reserveUsed
}

// pressure also rises shortly before the quota, because the NOSPACE alarm would stop heartbeats and graceful deletions.
func (u usage) pressure() pressure {
	switch percent := 100 * u.storeSize / QuotaFor(uint64(u.Capacity)); {
	case percent >= 95:
		return reserveUsed
	case percent >= 90:
		return max(atLimit, u.memoryPressure())
	}
	return u.memoryPressure()
}

// share returns the given fraction of the memory, but no more than most bytes.
func (u usage) share(divisor, most int64) int64 {
	if u.Capacity == 0 {
		return most
	}
	return min(u.Capacity/divisor, most)
}

func (u usage) describeMemory() string {
	return fmt.Sprintf("%d MiB are in use on peer %s, and the limit is %d MiB, half of the memory of peer %s", u.Used>>20, u.countedPeer, u.memoryLimit()>>20, u.smallestPeer)
}

func (u usage) shortage() string {
	if u.memoryPressure() != noPressure {
		return "the control plane is short of memory (" + u.describeMemory() + ")"
	}
	return fmt.Sprintf("the store is nearly full (%d of %d MiB)", u.storeSize>>20, QuotaFor(uint64(u.Capacity))>>20)
}

func (u usage) refusal() string {
	return u.shortage() + " and refuses new and growing objects: " + advice
}
