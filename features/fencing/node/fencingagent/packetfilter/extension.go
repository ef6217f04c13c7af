package packetfilter

import (
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// A lease time above fencing.Duration would need too many slots. Instead, each confirmation of a timer also refreshes an
// extension, which is an element of timerSet that lasts for the lease time minus the greatest age that the timer can
// have. The extension therefore never outlasts the start of the timer plus the lease time.
//
// The lease time is a part of an extension's key. Rules for a shorter lease time, including those of a downgraded agent,
// ignore the extensions that are still running.
const (
	extensionChain = "timer-extensions"

	// The element (slot, recent) exists during the first recentFor of a timer.
	recent    = 2
	recentFor = time.Second
	// The elements (seconds, promptExtension) and (seconds, lateExtension) are for recent timers and for all timers.
	promptExtension = 3
	lateExtension   = 4
)

func extensionKey(leaseTime time.Duration, kind uint32) netrules.Key {
	return netrules.Key{netrules.RandomField(uint32(leaseTime/time.Second), 1), netrules.RandomField(kind, 1)}
}

// extensionCommandRules see each command before commandRules execute it.
func extensionCommandRules(leaseTime time.Duration) (rules []netrules.TableRule) {
	if leaseTime <= fencing.Duration {
		return nil
	}
	extendPromptly := extensionKey(leaseTime, promptExtension).Remember(timerSet, leaseTime-recentFor)
	extendLate := extensionKey(leaseTime, lateExtension).Remember(timerSet, leaseTime-fencing.Duration)
	for slot := range byte(slots) {
		start, confirm := netrules.NetworkBytes(commandOffset, slot, running), netrules.NetworkBytes(commandOffset, slot, confirmed)
		rules = append(rules,
			rule(start, timerKey(slot, confirmed).NotIn(timerSet), timerKey(slot, recent).Remember(timerSet, recentFor)),
			rule(confirm, timerKey(slot, recent).In(timerSet), extendPromptly),
			rule(confirm, timerKey(slot, running).In(timerSet), extendLate))
	}
	return rules
}

// extendedLeaseRules accept a packet while an extension runs.
func extendedLeaseRules(r Rules) []netrules.TableRule {
	if r.Mode != Leased || r.LeaseTime <= fencing.Duration {
		return nil
	}
	return []netrules.TableRule{
		rule(extensionKey(r.LeaseTime, promptExtension).In(timerSet), accept),
		rule(extensionKey(r.LeaseTime, lateExtension).In(timerSet), accept),
	}
}
