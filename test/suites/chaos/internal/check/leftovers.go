package check

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// maxOrphanAge is how long a resource may outlive its API object on a host without an accident.
const maxOrphanAge = 3 * time.Minute

// maxHostSampleGap covers the pause between two samples of a host and the timeout of one.
const maxHostSampleGap = 150 * time.Second

// persistentOrphans finds resources that had no owner in the API for maxOrphanAge. An accident on the host, or a gap in
// its samples, pauses the count. Restarting it would hide a leak until the next power cut removes it.
func persistentOrphans(h *history.History) (found []Violation) {
	for host, samples := range h.SamplesByHost {
		var ages map[history.HostResource]time.Duration // of the orphans in the previous sample
		for i, sample := range samples {
			next := slices.IndexFunc(h.APISamples, func(api history.APISample) bool { return api.Began.After(sample.Ended) })
			if next < 0 {
				break
			}
			previous := samples[max(i-1, 0)]
			elapsed := sample.Ended.Sub(previous.Ended)
			if elapsed > maxHostSampleGap || h.Impaired(host, previous.Began, sample.Ended) {
				elapsed = 0
			}
			newAges := map[history.HostResource]time.Duration{}
			for _, r := range orphanedHostResources(sample, h.APISamples[next]) {
				age, known := ages[r]
				if known {
					age += elapsed
				}
				if age >= maxOrphanAge && ages[r] < maxOrphanAge {
					found = append(found, newViolation(sample.Ended, "host %d has had a %s of %s for %v, which the API does not know", host, r.Kind, r.Owner, maxOrphanAge))
				}
				newAges[r] = age
			}
			ages = newAges
		}
	}
	return found
}

// currentOrphans finds resources without an owner in the latest samples.
func currentOrphans(h *history.History) (found []Violation) {
	if len(h.APISamples) == 0 {
		return nil
	}
	for host, samples := range h.SamplesByHost {
		sample := samples[len(samples)-1]
		for _, r := range orphanedHostResources(sample, h.APISamples[len(h.APISamples)-1]) {
			found = append(found, newViolation(sample.Ended, "host %d has a %s of %s, which the API does not know", host, r.Kind, r.Owner))
		}
	}
	return found
}

func orphanedHostResources(sample history.HostSample, api history.APISample) []history.HostResource {
	return slices.DeleteFunc(slices.Clone(sample.Resources), func(r history.HostResource) bool { return slices.Contains(api.HostResourceOwners, r.Owner) })
}
