package check

import "github.com/tripod-cluster/tripod/test/chaos/internal/history"

// Count is the number of observations of one kind.
type Count struct {
	Name   string
	Number int
}

// Evidence counts the observations on which the invariants rest.
func Evidence(h *history.History) []Count {
	var records, runs, allowed, forbidden, resources, probes, arps int
	for _, log := range h.Logs {
		runs += len(log.Runs)
		for _, synced := range log.Synced {
			records += len(synced)
		}
		for _, connection := range log.Connections {
			if connection.Forbidden {
				forbidden++
			} else if connection.Passed {
				allowed++
			}
		}
	}
	for _, samples := range h.HostSamples {
		for _, sample := range samples {
			resources += len(sample.Resources)
		}
	}
	for _, list := range h.Probes {
		probes += len(list)
	}
	for _, list := range h.ARPSamples {
		arps += len(list)
	}
	return []Count{
		{"acknowledged writes", len(h.Writes)}, {"write audits", len(h.WriteAudits)}, {"fsynced records", records},
		{"Job runs", runs}, {"allowed connections", allowed}, {"forbidden attempts", forbidden},
		{"API samples", len(h.APISamples)}, {"host resources", resources}, {"client probes", probes},
		{"ARP samples", arps}, {"status commands", len(h.Statuses)},
	}
}

// missingEvidence keeps a run from passing because a workload or an observer did nothing.
func missingEvidence(h *history.History) (found []Violation) {
	for _, count := range Evidence(h) {
		if count.Number == 0 {
			found = append(found, Violation{Detail: "the run has no " + count.Name})
		}
	}
	return found
}
