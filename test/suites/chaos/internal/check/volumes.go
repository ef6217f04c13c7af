package check

import "github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"

type recordKey struct {
	writer string
	number int
}

// lostRecords finds fsynced records that their volume lacks. A restore excuses nothing: it does not change volumes.
func lostRecords(h *history.History) (found []Violation) {
	for pod, records := range h.VolumeRecordsByPod {
		found = append(found, missingRecords(h, pod, records)...)
	}
	return found
}

// recordsLostByDeletion finds fsynced records that did not come back with their deleted volume. No accident excuses that.
func recordsLostByDeletion(h *history.History) (found []Violation) {
	for _, undeletion := range h.Undeletions {
		for _, v := range missingRecords(h, undeletion.Pod, undeletion.Records) {
			found = append(found, newViolation(undeletion.ReadAt, "after it was deleted and brought back, %s", v.Detail))
		}
	}
	return found
}

// missingRecords returns, for each host, the first fsynced record of a pod that is not among those read from its volume.
func missingRecords(h *history.History, pod string, records []history.VolumeRecord) (found []Violation) {
	if len(records) == 0 {
		return []Violation{{Detail: "the volume of " + pod + " is empty"}}
	}
	present := map[recordKey]bool{}
	for _, record := range records {
		present[recordKey{record.Writer, record.SequenceNumber}] = true
	}
	// The pod goes on writing after its volume was read, so its log may have later records.
	last := records[len(records)-1]
	for host, log := range h.LogsByHost {
		for _, record := range log.FsyncedRecordsByPod[pod] {
			if record.At.Before(last.At) && !present[recordKey{record.Writer, record.SequenceNumber}] {
				found = append(found, newViolation(record.At, "the volume of %s lacks record %d of writer %s, which was fsynced on host %d",
					pod, record.SequenceNumber, record.Writer, host))
				break
			}
		}
	}
	return found
}

// interleavedWriters finds a writer that appended to a volume after its successor had begun to. The hosts' logs show
// that during the run. The volumes, which are read at the end, also have the records that were not fsynced.
func interleavedWriters(h *history.History) []Violation {
	found := interleavedRecords(h.VolumeRecordsByPod)
	for _, log := range h.LogsByHost {
		found = append(found, interleavedRecords(log.FsyncedRecordsByPod)...)
	}
	return found
}

func interleavedRecords(byPod map[string][]history.VolumeRecord) (found []Violation) {
	for pod, records := range byPod {
		seen := map[string]bool{}
		for i, record := range records {
			if seen[record.Writer] && records[i-1].Writer != record.Writer {
				found = append(found, newViolation(record.At, "writers %s and %s wrote to the volume of %s at the same time",
					record.Writer, records[i-1].Writer, pod))
				break
			}
			seen[record.Writer] = true
		}
	}
	return found
}

// unexpandedVolumes finds file systems that have grown less than their PVC's request. A tenth may go to metadata.
func unexpandedVolumes(h *history.History) (found []Violation) {
	for pod, sizes := range h.VolumeSizesByPod {
		first, last := sizes[0], sizes[len(sizes)-1]
		if requested, grown := last.RequestedKiB-first.RequestedKiB, last.FileSystemKiB-first.FileSystemKiB; grown < requested*9/10 {
			found = append(found, newViolation(last.At, "the PVC of %s has grown by %d KiB, and its file system by %d KiB", pod, requested, grown))
		}
	}
	return found
}
