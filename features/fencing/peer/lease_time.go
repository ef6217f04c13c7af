package peer

import (
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	// defaultLeaseSeconds is stored when fencing is first enabled. It outlasts the 30 seconds for which classic spanning
	// tree blocks a port, and equals the time after which a silent node leaves its Services anyway.
	defaultLeaseSeconds = 40
	// reconnectTime is the part of the lease time that a node needs for its renewals before and after an interruption.
	reconnectTime = 3 * time.Second
)

// storedLeaseTime is stored under its own key, where 0.2.0 reads it too.
type storedLeaseTime struct {
	Format  int `json:"format"`
	Seconds int `json:"seconds"`
}

func (s settings) leaseTime() time.Duration {
	return max(fencing.Duration, time.Duration(s.leaseSeconds)*time.Second)
}

// leaseTimeAdvice returns what could make a node's lease expire although its host is healthy.
func leaseTimeAdvice(n nodeLease, leaseTime time.Duration) (advice []string) {
	for _, bond := range n.Lease.Report.Bonds {
		if problem, fix := bondProblem(bond, leaseTime); problem != "" {
			advice = append(advice, fmt.Sprintf("node %s: the bond %s %s; if it carries the cluster network, one failed link can get the node fenced: %s", n.node.Name, bond.Name, problem, fix))
		}
	}
	return advice
}

func bondProblem(bond fencing.Bond, leaseTime time.Duration) (problem, fix string) {
	needed := bond.Failover + reconnectTime
	switch {
	case bond.Failover <= 0:
		return "is not known to monitor its links", "set miimon to 100"
	case needed <= leaseTime:
		return "", ""
	case bond.SlowLACP:
		fix = "set lacp_rate to fast on the host and the switch"
	default:
		fix = "shorten its miimon, downdelay or arp_interval"
	}
	if needed <= fencing.MaxLeaseTime {
		const step = 10 * time.Second
		fix += fmt.Sprintf(", or run `controld fencing enable --lease-time %.0fs`", (needed + step - 1).Truncate(step).Seconds())
	}
	return fmt.Sprintf("needs up to %gs to fail over", bond.Failover.Seconds()), fix
}
