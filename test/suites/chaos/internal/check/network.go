package check

import (
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// maxDuplicateARPDuration is how long two hosts may answer for one address. An address of a hung noded expires after 20 s.
const maxDuplicateARPDuration = 40 * time.Second

// forbiddenConnections finds connections that passed although the NetworkPolicy forbids them.
func forbiddenConnections(h *history.History) (found []Violation) {
	for host, log := range h.LogsByHost {
		for _, connection := range log.Connections {
			if connection.ForbiddenByPolicy && connection.Succeeded {
				found = append(found, newViolation(connection.At, "a pod on host %d reached the forbidden port", host))
			}
		}
	}
	return found
}

// maxConnectionAttemptAge is how old a client pod's last attempt may be when its host's log is read.
const maxConnectionAttemptAge = 30 * time.Second

// missingPodTraffic finds hosts whose client pod has stopped reaching the allowed port,
// or has stopped trying the forbidden one.
func missingPodTraffic(h *history.History) (found []Violation) {
	for host, log := range h.LogsByHost {
		var allowed, forbidden history.Connection
		for _, connection := range log.Connections {
			if connection.ForbiddenByPolicy {
				forbidden = connection
			} else {
				allowed = connection
			}
		}
		if !allowed.Succeeded || log.ReadAt.Sub(allowed.At) > maxConnectionAttemptAge {
			found = append(found, newViolation(log.ReadAt, "the client pod on host %d does not reach the allowed port", host))
		}
		if log.ReadAt.Sub(forbidden.At) > maxConnectionAttemptAge {
			found = append(found, newViolation(log.ReadAt, "the client pod on host %d does not try the forbidden port", host))
		}
	}
	return found
}

// persistentDuplicateARPResponders finds addresses for which several hosts answered for maxDuplicateARPDuration.
func persistentDuplicateARPResponders(h *history.History) (found []Violation) {
	for address, samples := range h.ARPSamplesByAddress {
		duplicated := sustainedConditionTracker[string]{limit: maxDuplicateARPDuration}
		for _, sample := range samples {
			var conditions []string
			if len(sample.Responders) > 1 {
				conditions = []string{address}
			}
			if len(duplicated.observe(sample.Ended, conditions)) > 0 {
				found = append(found, newViolation(sample.Ended, "several hosts have answered for %s for %v, now %v", address, maxDuplicateARPDuration, sample.Responders))
			}
		}
	}
	return found
}

// addressesWithoutSingleARPResponder finds addresses for which not exactly one host answered the latest request.
func addressesWithoutSingleARPResponder(h *history.History) (found []Violation) {
	for address, samples := range h.ARPSamplesByAddress {
		if sample := samples[len(samples)-1]; len(sample.Responders) != 1 {
			found = append(found, newViolation(sample.Ended, "%d hosts answer for %s: %v", len(sample.Responders), address, sample.Responders))
		}
	}
	return found
}
