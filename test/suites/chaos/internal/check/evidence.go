package check

import (
	"slices"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// ObservationCount is the number of observations of one kind.
type ObservationCount struct {
	Name   string
	Number int
}

// These are the kinds that observe/resources.sh reports. A run has either local volumes or volumes on Ceph.
var (
	commonKinds      = []string{"process", "mount", "directory", "network namespace", "address", "rule"}
	localVolumeKinds = []string{"volume image", "loop device"}
	cephVolumeKinds  = []string{"Ceph client"}
)

// CountObservations counts the observations on which the invariants rest.
func CountObservations(h *history.History) []ObservationCount {
	var records, runs, allowed, forbidden, probes, arps int
	for _, log := range h.LogsByHost {
		runs += len(log.JobRuns)
		for _, synced := range log.FsyncedRecordsByPod {
			records += len(synced)
		}
		for _, connection := range log.Connections {
			if connection.ForbiddenByPolicy {
				forbidden++
			} else if connection.Succeeded {
				allowed++
			}
		}
	}
	resources := map[string]int{}
	for _, samples := range h.SamplesByHost {
		for _, sample := range samples {
			for _, resource := range sample.Resources {
				resources[resource.Kind]++
			}
		}
	}
	for _, list := range h.ProbesByTarget {
		probes += len(list)
	}
	for _, list := range h.ARPSamplesByAddress {
		arps += len(list)
	}
	counts := []ObservationCount{
		{"acknowledged writes", len(h.Writes)}, {"write audits", len(h.WriteAudits)}, {"fsynced records", records},
		{"Job runs", runs}, {"allowed connections", allowed}, {"forbidden attempts", forbidden},
		{"API samples", len(h.APISamples)}, {"client probes", probes},
		{"ARP samples", arps}, {"status commands", len(h.StatusCommandRuns)},
	}
	volumeKinds := localVolumeKinds
	if h.VolumesOnCeph {
		volumeKinds = cephVolumeKinds
	}
	for _, kind := range slices.Concat(commonKinds, volumeKinds) {
		counts = append(counts, ObservationCount{kind + " samples", resources[kind]})
	}
	return counts
}

// missingObservations keeps a run from passing because a workload or an observer did nothing.
func missingObservations(h *history.History) (found []Violation) {
	for _, count := range CountObservations(h) {
		if count.Number == 0 {
			found = append(found, Violation{Detail: "the run has no " + count.Name})
		}
	}
	return found
}
