package workload

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// ReadLog records what the pods on a host have logged so far.
func ReadLog(ctx context.Context, d *driver.Driver, recorder *history.Recorder, host int) error {
	text, err := d.In(ctx, host, "cat", logDir+"/workloads")
	if err != nil {
		return err
	}
	log, err := parseLog(text)
	if err != nil {
		return fmt.Errorf("the workloads' log on host %d: %w", host, err)
	}
	log.ReadAt = time.Now()
	recorder.WithHistory(func(h *history.History) { h.LogsByHost[host] = log })
	return nil
}

// ReadVolumes records the content of every ledger and archive volume.
func ReadVolumes(ctx context.Context, d *driver.Driver, recorder *history.Recorder) error {
	namespaceByPod := map[string]string{}
	for ordinal := range d.Hosts() {
		namespaceByPod[fmt.Sprintf("ledger-%d", ordinal)] = driver.Namespace
	}
	for _, pod := range ArchivePods {
		namespaceByPod[pod] = ArchiveNamespace
	}
	for pod, namespace := range namespaceByPod {
		records, err := readVolume(ctx, d, namespace, pod)
		if err != nil {
			return err
		}
		recorder.WithHistory(func(h *history.History) { h.VolumeRecordsByPod[pod] = records })
	}
	return nil
}

// readVolume waits for a record that is newer than the call, so that the loss of the last records cannot be mistaken for an
// early read.
func readVolume(ctx context.Context, d *driver.Driver, namespace, pod string) (records []history.VolumeRecord, err error) {
	began := time.Now()
	err = driver.Retry(ctx, func(ctx context.Context) error {
		text, err := d.Kubectl(ctx, "exec", "--namespace", namespace, pod, "--", "cat", "/data/records")
		if err != nil {
			return err
		}
		records = ParseVolumeRecords(text)
		if len(records) == 0 || records[len(records)-1].At.Before(began) {
			return fmt.Errorf("pod %s writes no records", pod)
		}
		return nil
	})
	return records, err
}

// ParseVolumeRecords skips damaged lines. If such a record had been fsynced, the checker reports it as lost.
func ParseVolumeRecords(text string) (records []history.VolumeRecord) {
	for line := range strings.Lines(text) {
		// A record that was not fsynced when its writer failed can leave zeros, which the next record follows.
		line = strings.TrimLeft(line, "\x00")
		var seconds int64
		var record history.VolumeRecord
		if _, err := fmt.Sscanf(line, "%d %s %d\n", &seconds, &record.Writer, &record.SequenceNumber); err == nil {
			record.At = time.Unix(seconds, 0)
			records = append(records, record)
		}
	}
	return records
}

func parseLog(text string) (history.WorkloadLog, error) {
	log := history.WorkloadLog{FsyncedRecordsByPod: map[string][]history.VolumeRecord{}}
	for line := range strings.Lines(text) {
		if !strings.HasSuffix(line, "\n") {
			break // The line is still being written.
		}
		var kind, first, second string
		var seconds int64
		_, err := fmt.Sscan(line, &kind, &seconds, &first, &second)
		at := time.Unix(seconds, 0)
		switch kind {
		case "record":
			record, pod := history.VolumeRecord{At: at}, ""
			_, err = fmt.Sscan(line, &kind, &seconds, &record.Writer, &record.SequenceNumber, &pod)
			log.FsyncedRecordsByPod[pod] = append(log.FsyncedRecordsByPod[pod], record)
		case "run":
			log.JobRuns = append(log.JobRuns, history.JobRun{At: at, PodUID: first, JobUID: second})
		case "connection":
			log.Connections = append(log.Connections, history.Connection{At: at, ForbiddenByPolicy: first == "forbidden", Succeeded: second == "passed"})
		default:
			return log, fmt.Errorf("unknown line %q", line)
		}
		if err != nil {
			return log, fmt.Errorf("line %q: %w", line, err)
		}
	}
	return log, nil
}
