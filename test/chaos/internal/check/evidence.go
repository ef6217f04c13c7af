package check

import "github.com/tripod-cluster/tripod/test/chaos/internal/history"

// Count is the number of observations of one kind.
type Count struct {
	Name   string
	Number int
}

// resourceKinds are the kinds that observe/resources.sh reports.
var resourceKinds = []string{"process", "mount", "directory", "volume image", "loop device", "network namespace", "address", "rule"}

// Evidence counts the observations on which the invariants rest.
func Evidence(h *history.History) []Count {
	var records, runs, allowed, forbidden, probes, arps int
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
	resources := map[string]int{}
	for _, samples := range h.HostSamples {
		for _, sample := range samples {
			for _, resource := range sample.Resources {
				resources[resource.Kind]++
			}
		}
	}
	for _, list := range h.Probes {
		probes += len(list)
	}
	for _, list := range h.ARPSamples {
		arps += len(list)
	}
	counts := []Count{
		{"acknowledged writes", len(h.Writes)}, {"write audits", len(h.WriteAudits)}, {"fsynced records", records},
		{"Job runs", runs}, {"allowed connections", allowed}, {"forbidden attempts", forbidden},
		{"API samples", len(h.APISamples)}, {"client probes", probes},
		{"ARP samples", arps}, {"status commands", len(h.Statuses)},
	}
	for _, kind := range resourceKinds {
		counts = append(counts, Count{kind + " samples", resources[kind]})
	}
	return counts
}

// missingObservations keeps a run from passing because a workload or an observer did nothing.
func missingObservations(h *history.History) (found []Violation) {
	for _, count := range Evidence(h) {
		if count.Number == 0 {
			found = append(found, Violation{Detail: "the run has no " + count.Name})
		}
	}
	return found
}
