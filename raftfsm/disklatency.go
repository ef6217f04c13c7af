package raftfsm

import (
	"slices"
	"time"
)

const (
	// A disk is slow when at least minSlowAppends appends over slowDiskPeriod have each taken slowAppend. It has recovered
	// after recoveryAppends faster ones in a row.
	slowAppend      = 250 * time.Millisecond
	slowDiskPeriod  = 10 * time.Second
	minSlowAppends  = 3
	recoveryAppends = 5
	// outlierFactor is how many times faster another disk must be to be worth a change of leader.
	outlierFactor = 5
)

// diskReport is what a peer tells the others about the speed of its disk. It is zero until the first append.
type diskReport struct {
	// Latency is the moving average of the log appends, without the time in which the process was short of CPU.
	Latency time.Duration `json:"latency,omitempty"`
	// Slow is set if the appends have been slow for slowDiskPeriod.
	Slow bool `json:"slow,omitempty"`
	// Wait is the duration of the last disk call, or the age of a running one if that is longer.
	Wait time.Duration `json:"wait,omitempty"`
}

// appendLatency tells a lasting slowness of the log from single slow appends.
type appendLatency struct {
	average time.Duration
	slow    bool

	slowSince            time.Time
	slowCount, fastCount int
}

func (l *appendLatency) observe(now time.Time, took time.Duration) {
	l.average = max(l.average+(took-l.average)/4, 1) // 0 means unknown.
	if took < slowAppend {
		if l.fastCount++; l.fastCount >= recoveryAppends {
			l.slow, l.slowCount = false, 0
		}
		return
	}
	if l.slowCount == 0 {
		l.slowSince = now.Add(-took)
	}
	l.slowCount, l.fastCount = l.slowCount+1, 0
	l.slow = l.slowCount >= minSlowAppends && now.Sub(l.slowSince) >= slowDiskPeriod
}

// otherVoters returns the working voters other than self, and the size of a quorum.
func otherVoters(peers []PeerStatus, self PeerID) (others []PeerStatus, quorum int) {
	voters := 0
	for _, p := range peers {
		if !p.Member.Voter {
			continue
		}
		voters++
		if p.Member.ID != self && p.Reachable && p.Behind == "" && !p.DiskFull {
			others = append(others, p)
		}
	}
	return others, voters/2 + 1
}

// fasterQuorum returns the voters whose disks are known to be much faster than the slow disk of peer id. It returns nil
// if they are too few to commit without that peer, or if its disk is not slow.
func fasterQuorum(peers []PeerStatus, id PeerID, disk diskReport) []PeerStatus {
	others, quorum := otherVoters(peers, id)
	faster := slices.DeleteFunc(others, func(p PeerStatus) bool {
		return p.disk.Latency == 0 || outlierFactor*p.disk.Latency > disk.Latency || p.disk.Wait > disk.Latency
	})
	if !disk.Slow || len(faster) < quorum {
		return nil
	}
	return faster
}

// quorumDiskWait returns the Wait of the slowest disk that the other voters would depend on without self.
func quorumDiskWait(peers []PeerStatus, self PeerID) time.Duration {
	others, quorum := otherVoters(peers, self)
	waits := []time.Duration{0}
	for _, p := range others {
		waits = append(waits, p.disk.Wait)
	}
	slices.Sort(waits)
	return waits[min(quorum, len(others))]
}
