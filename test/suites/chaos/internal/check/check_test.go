package check

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func timeAtSecond(second int) time.Time { return time.Unix(1e9+int64(second), 0) }

func secondsInterval(began, ended int) history.Interval {
	return history.Interval{Began: timeAtSecond(began), Ended: timeAtSecond(ended)}
}

// sampleRestores ran from second 200 to 210, with a snapshot taken from second 100 to 102.
var sampleRestores = []history.Restore{{Interval: secondsInterval(200, 210), SnapshotTaken: secondsInterval(100, 102)}}

// expectViolation asserts that the invariant has one violation that contains want, or none if want is empty.
func expectViolation(t *testing.T, name string, violations []Violation, invariant, want string) {
	t.Helper()
	var got []string
	for _, v := range violations {
		if v.Invariant == invariant {
			got = append(got, v.Detail)
		}
	}
	if want == "" && len(got) != 0 {
		t.Errorf("%s: got %q, want no violation of %s", name, got, invariant)
	}
	if want != "" && (len(got) != 1 || !strings.Contains(got[0], want)) {
		t.Errorf("%s: got %q, want one violation of %s with %q", name, got, invariant, want)
	}
}

func TestAcknowledgedWrites_LossAllowedOnlyAfterRestore(t *testing.T) {
	for _, c := range []struct {
		name         string
		write, audit int
		numbers      []int
		want         string
	}{
		{"present", 50, 300, []int{7}, ""},
		{"before the snapshot", 50, 300, nil, "write 7"},
		{"during the snapshot", 100, 300, nil, ""},
		{"after the snapshot", 150, 300, nil, ""},
		{"missing before the restore", 150, 160, nil, "write 7"},
		{"after the restore", 220, 300, nil, "write 7"},
		{"during the audit", 300, 300, nil, ""},
	} {
		h := &history.History{
			Restores:    sampleRestores,
			Writes:      []history.AcknowledgedWrite{{Interval: secondsInterval(c.write, c.write+1), SequenceNumber: 7}},
			WriteAudits: []history.WriteAudit{{Interval: secondsInterval(c.audit, c.audit+2), FoundSequenceNumbers: c.numbers}},
		}
		expectViolation(t, c.name, SafetyViolations(h), "acknowledged-writes", c.want)
	}
}

// recordsFromPattern returns one record a second for each letter, which names the writer. A space leaves a record out.
func recordsFromPattern(writers string) (list []history.VolumeRecord) {
	for i, writer := range writers {
		if writer != ' ' {
			list = append(list, history.VolumeRecord{At: timeAtSecond(i), Writer: string(writer), SequenceNumber: i})
		}
	}
	return list
}

func TestFsyncedRecords_MustBeInTheVolume(t *testing.T) {
	for _, c := range []struct{ name, synced, volume, want string }{
		{"all present", "aabb", "aabb", ""},
		{"written but not yet synced", "a bb", "aabb", ""},
		{"synced after the volume was read", "aabbbb", "aabb", ""},
		{"one lost", "aabb", "a bb", "lacks record 1 of writer a"},
		{"a new volume", "aabb", "  bb", "lacks record 0 of writer a"},
		{"an empty volume", "aabb", "", "is empty"},
	} {
		h := &history.History{
			LogsByHost:         map[int]history.WorkloadLog{1: {FsyncedRecordsByPod: map[string][]history.VolumeRecord{"ledger-0": recordsFromPattern(c.synced)}}},
			VolumeRecordsByPod: map[string][]history.VolumeRecord{"ledger-0": recordsFromPattern(c.volume)},
		}
		expectViolation(t, c.name, SafetyViolations(h), "fsynced-records", c.want)
	}
}

func TestSingleWriter_DetectsInterleavedRecords(t *testing.T) {
	for writers, want := range map[string]string{"aabbc": "", "aabab": "writers a and b"} {
		h := &history.History{VolumeRecordsByPod: map[string][]history.VolumeRecord{"ledger-0": recordsFromPattern(writers)}}
		expectViolation(t, writers, SafetyViolations(h), "single-writer", want)
		h = &history.History{LogsByHost: map[int]history.WorkloadLog{1: {FsyncedRecordsByPod: h.VolumeRecordsByPod}}}
		expectViolation(t, writers+" in a host's log", SafetyViolations(h), "single-writer", want)
	}
}

func TestRunOnce_RerunAllowedOnlyIfPodRestoredUnscheduled(t *testing.T) {
	for _, c := range []struct {
		name           string
		first, second  int
		pod, job, node string // pod and Job of the second run; the first pod's node before the snapshot
		want           string
	}{
		{"two Jobs", 10, 20, "q", "k", "", ""},
		{"one pod twice", 10, 20, "p", "j", "", "pod p ran"},
		{"one Job in two pods", 10, 20, "q", "j", "", "again in pod q"},
		{"started before the snapshot", 90, 220, "p", "j", "", "pod p ran"},
		{"started after the snapshot", 110, 220, "p", "j", "", "pod p ran"},
		{"scheduled during the restore", 202, 220, "p", "j", "", ""},
		{"scheduled in the snapshot", 202, 220, "p", "j", "n", "pod p ran"},
		{"twice before the restore", 110, 120, "p", "j", "", "pod p ran"},
		{"twice long after the restore", 400, 420, "p", "j", "", "pod p ran"},
	} {
		h := &history.History{
			Restores:   sampleRestores,
			APISamples: []history.APISample{{Interval: secondsInterval(95, 96), Pods: []history.Pod{{UID: "p", Node: c.node}}}},
			LogsByHost: map[int]history.WorkloadLog{
				1: {JobRuns: []history.JobRun{{At: timeAtSecond(c.first), PodUID: "p", JobUID: "j"}}},
				2: {JobRuns: []history.JobRun{{At: timeAtSecond(c.second), PodUID: c.pod, JobUID: c.job}}},
			},
		}
		expectViolation(t, c.name, SafetyViolations(h), "run-once", c.want)
	}
}

func TestNoUnrequestedDeletion_NeedsARequestOrARestore(t *testing.T) {
	for _, c := range []struct {
		name      string
		created   int
		uidAfter  string
		deletions []history.Deletion
		want      string
	}{
		{"kept", 10, "1", nil, ""},
		{"replaced", 10, "2", nil, "Node/a (UID 1)"},
		{"requested", 10, "2", []history.Deletion{{At: timeAtSecond(195), ObjectKey: "Node/a"}}, ""},
		{"another object was requested", 10, "2", []history.Deletion{{At: timeAtSecond(195), ObjectKey: "Node/b"}}, "Node/a"},
		{"its predecessor was requested", 10, "2", []history.Deletion{{At: timeAtSecond(5), ObjectKey: "Node/a"}}, "Node/a"},
		{"created after the snapshot", 150, "2", nil, ""},
	} {
		h := &history.History{Restores: sampleRestores, Deletions: c.deletions, APISamples: []history.APISample{
			{Interval: secondsInterval(190, 191), DeletionCheckedObjects: []history.Object{{Key: "Node/a", UID: "1", Created: timeAtSecond(c.created)}}},
			{Interval: secondsInterval(220, 221), DeletionCheckedObjects: []history.Object{{Key: "Node/a", UID: c.uidAfter}}},
		}}
		expectViolation(t, c.name, SafetyViolations(h), "no-unrequested-deletion", c.want)
	}
}

func TestNoLeftovers_DetectsAResourceWithoutAnOwner(t *testing.T) {
	for _, c := range []struct {
		name, owner     string
		seconds         int
		impaired        []int
		always, settled string
	}{
		{"owned", "pod", 240, nil, "", ""},
		{"briefly orphaned", "gone", 60, nil, "", "mount of gone"},
		{"orphaned for long", "gone", 240, nil, "mount of gone", "mount of gone"},
		{"on an impaired host", "gone", 220, []int{1}, "", "mount of gone"},
		{"three minutes in total around an accident", "gone", 240, []int{1}, "mount of gone", "mount of gone"},
		{"another host is impaired", "gone", 240, []int{2}, "mount of gone", "mount of gone"},
	} {
		h := &history.History{SamplesByHost: map[int][]history.HostSample{}, Steps: []history.Step{{Interval: secondsInterval(100, 110), ImpairedHosts: c.impaired}}}
		for s := 0; s < c.seconds; s += 20 {
			h.SamplesByHost[1] = append(h.SamplesByHost[1], history.HostSample{Interval: secondsInterval(s, s+1), Resources: []history.HostResource{{Kind: "mount", Owner: c.owner}}})
			h.APISamples = append(h.APISamples, history.APISample{Interval: secondsInterval(s+2, s+3), HostResourceOwners: []string{"pod"}})
		}
		expectViolation(t, c.name, SafetyViolations(h), "no-leftovers", c.always)
		expectViolation(t, c.name+", settled", ConvergenceViolations(h), "no-leftovers", c.settled)
	}
}

func TestNetworkPolicy_DetectsAForbiddenConnection(t *testing.T) {
	for name, c := range map[string]struct {
		connection history.Connection
		want       string
	}{
		"allowed": {history.Connection{Succeeded: true}, ""},
		"blocked": {history.Connection{ForbiddenByPolicy: true}, ""},
		"passed":  {history.Connection{ForbiddenByPolicy: true, Succeeded: true}, "host 3"},
	} {
		h := &history.History{LogsByHost: map[int]history.WorkloadLog{3: {Connections: []history.Connection{c.connection}}}}
		expectViolation(t, name, SafetyViolations(h), "network-policy", c.want)
	}
}

func TestOneAnnouncer_AllowsOnlyBriefDuplicates(t *testing.T) {
	// Each digit is the number of responders in a sample, and samples are 10 s apart.
	for _, c := range []struct{ counts, always, settled string }{
		{"1111111", "", ""},
		{"2221221", "", ""},
		{"2222221", "several hosts", ""},
		{"1111112", "", "2 hosts answer"},
		{"1111110", "", "0 hosts answer"},
	} {
		var samples []history.ARPSample
		for i, count := range c.counts {
			samples = append(samples, history.ARPSample{Interval: secondsInterval(10*i, 10*i+1), Responders: []string{"a", "b"}[:count-'0']})
		}
		h := &history.History{ARPSamplesByAddress: map[string][]history.ARPSample{"192.0.2.1": samples}}
		expectViolation(t, c.counts, SafetyViolations(h), "one-announcer", c.always)
		expectViolation(t, c.counts+", settled", ConvergenceViolations(h), "one-announcer", c.settled)
	}
}

func TestNoNeedlessPending_DetectsAPodThatFits(t *testing.T) {
	for _, c := range []struct {
		name            string
		pod             history.Pod
		schedulable     bool
		period          int
		always, settled string
	}{
		{"fits", history.Pod{Name: "p", MilliCPU: 500}, true, 30, "pod p", "pod p"},
		{"too large", history.Pod{Name: "p", MilliCPU: 501}, true, 30, "", ""},
		{"scheduled", history.Pod{Name: "p", Node: "n"}, true, 30, "", ""},
		{"cordoned node", history.Pod{Name: "p"}, false, 30, "", ""},
		{"volume on another node", history.Pod{Name: "p", VolumeNode: "m"}, true, 30, "", ""},
		{"its PVC waits for a volume in the trash", history.Pod{Name: "p", AwaitsVolume: true}, true, 30, "", ""},
		{"the API rarely answered", history.Pod{Name: "p"}, true, 60, "", "pod p"},
	} {
		h := &history.History{}
		for s := 0; s < 200; s += c.period {
			h.APISamples = append(h.APISamples, history.APISample{
				Interval: secondsInterval(s, s+1),
				Nodes:    []history.Node{{Name: "n", AllocatableMilliCPU: 2000, Schedulable: c.schedulable}},
				Pods:     []history.Pod{c.pod, {Node: "n", MilliCPU: 1500}, {Node: "n", MilliCPU: 500, Finished: true}},
			})
		}
		expectViolation(t, c.name, SafetyViolations(h), "no-needless-pending", c.always)
		expectViolation(t, c.name+", settled", ConvergenceViolations(h), "no-needless-pending", c.settled)
	}
}

// probesFromPattern returns one probe every 10 s for each character: x failed, and any other succeeded.
func probesFromPattern(results string) map[string][]history.Probe {
	var list []history.Probe
	for i, result := range results {
		probe := history.Probe{Interval: secondsInterval(10*i, 10*i+1)}
		if result == 'x' {
			probe.Error = "timeout"
		}
		list = append(list, probe)
	}
	return map[string][]history.Probe{"the API": list}
}

func TestTruthfulStatus_DetectsExitZeroInALongOutage(t *testing.T) {
	for _, c := range []struct {
		probesFromPattern string
		exitCode          int
		want              string
	}{
		{"xxxxxxxxx.", 0, "exited 0 on host 2"},
		{"xxxxxxxxx.", 2, ""},
		{"xxx.xxxxx.", 0, ""},
		{"xxxxxxxx..", 0, ""},
	} {
		h := &history.History{ProbesByTarget: probesFromPattern(c.probesFromPattern), StatusCommandRuns: []history.StatusCommandRun{{Interval: secondsInterval(75, 76), Host: 2, ExitCode: c.exitCode}}}
		expectViolation(t, c.probesFromPattern, SafetyViolations(h), "truthful-status", c.want)
	}
}

func TestTruthfulStatus_IgnoresAClientThatStalled(t *testing.T) {
	h := &history.History{ProbesByTarget: probesFromPattern("xxxxxxxxx."), StatusCommandRuns: []history.StatusCommandRun{{Interval: secondsInterval(75, 76), Host: 2}}}
	h.ProbesByTarget["the API"][3].Ended = timeAtSecond(39)
	expectViolation(t, "a probe ended 18 s after the previous one", SafetyViolations(h), "truthful-status", "")
}

func TestRecovery_NeedsTheLatestProbeToSucceed(t *testing.T) {
	for results, want := range map[string]string{"xx.": "", "..x": "the API fails"} {
		expectViolation(t, results, ConvergenceViolations(&history.History{ProbesByTarget: probesFromPattern(results)}), "recovery", want)
	}
}

func TestWorkloadsRan_DetectsMissingObservations(t *testing.T) {
	var resources []history.HostResource
	for _, kind := range slices.Concat(commonKinds, localVolumeKinds) {
		resources = append(resources, history.HostResource{Kind: kind})
	}
	h := &history.History{
		Writes: make([]history.AcknowledgedWrite, 1), WriteAudits: make([]history.WriteAudit, 1),
		APISamples: make([]history.APISample, 1), StatusCommandRuns: make([]history.StatusCommandRun, 1), ProbesByTarget: probesFromPattern("."),
		SamplesByHost:       map[int][]history.HostSample{1: {{Resources: resources}}},
		ARPSamplesByAddress: map[string][]history.ARPSample{"192.0.2.1": make([]history.ARPSample, 1)},
		LogsByHost: map[int]history.WorkloadLog{1: {
			FsyncedRecordsByPod: map[string][]history.VolumeRecord{"ledger-0": recordsFromPattern("a")}, JobRuns: make([]history.JobRun, 1),
			Connections: []history.Connection{{Succeeded: true}, {ForbiddenByPolicy: true}},
		}},
	}
	expectViolation(t, "complete", ConvergenceViolations(h), "workloads-ran", "")
	h.SamplesByHost[1][0].Resources = resources[1:]
	expectViolation(t, "one detector is blind", ConvergenceViolations(h), "workloads-ran", "no process samples")
	h.SamplesByHost[1][0].Resources, h.VolumesOnCeph = resources, true
	expectViolation(t, "local volumes in a run with Ceph", ConvergenceViolations(h), "workloads-ran", "no Ceph client samples")
	h.SamplesByHost[1][0].Resources = append(resources[:len(commonKinds)], history.HostResource{Kind: "Ceph client"})
	expectViolation(t, "complete with Ceph", ConvergenceViolations(h), "workloads-ran", "")
	h.LogsByHost[1].Connections[0].Succeeded = false
	expectViolation(t, "no connection passed", ConvergenceViolations(h), "workloads-ran", "no allowed connections")
}

func TestVolumeGrowth_FileSystemMustReachRequestedSize(t *testing.T) {
	for _, c := range []struct {
		name                  string
		requested, fileSystem int64
		want                  string
	}{
		{"unchanged", 1000, 800, ""},
		{"grown", 1100, 895, ""},
		{"only the request has grown", 1100, 800, "grown by 100 KiB, and its file system by 0 KiB"},
		{"a restore has rolled back the request", 1000, 895, ""},
	} {
		h := &history.History{VolumeSizesByPod: map[string][]history.VolumeSize{
			"ledger-0": {{RequestedKiB: 1000, FileSystemKiB: 800}, {RequestedKiB: c.requested, FileSystemKiB: c.fileSystem}},
		}}
		expectViolation(t, c.name, ConvergenceViolations(h), "volume-growth", c.want)
	}
}

func TestRunOnce_RerunAllowedOnlyForJobsInSnapshot(t *testing.T) {
	for created, want := range map[int]string{99: "", 105: "pod p ran"} {
		h := &history.History{Restores: sampleRestores, JobRequestTimeByUID: map[string]time.Time{"j": timeAtSecond(created)}, LogsByHost: map[int]history.WorkloadLog{
			1: {JobRuns: []history.JobRun{{At: timeAtSecond(202), PodUID: "p", JobUID: "j"}, {At: timeAtSecond(220), PodUID: "p", JobUID: "j"}}},
		}}
		expectViolation(t, "created at "+formatTimeOfDay(timeAtSecond(created)), SafetyViolations(h), "run-once", want)
	}
}

func TestPodTraffic_NeedsRecentAttemptsFromEveryHost(t *testing.T) {
	working := history.WorkloadLog{ReadAt: timeAtSecond(100), Connections: []history.Connection{{At: timeAtSecond(95), Succeeded: true}, {At: timeAtSecond(96), ForbiddenByPolicy: true}}}
	for name, c := range map[string]struct {
		connections []history.Connection
		want        string
	}{
		"working":              {working.Connections, ""},
		"failing since":        {[]history.Connection{{At: timeAtSecond(90), Succeeded: true}, {At: timeAtSecond(95)}, {At: timeAtSecond(96), ForbiddenByPolicy: true}}, "host 2 does not reach"},
		"passed long ago":      {[]history.Connection{{At: timeAtSecond(10), Succeeded: true}, {At: timeAtSecond(96), ForbiddenByPolicy: true}}, "host 2 does not reach"},
		"no forbidden attempt": {[]history.Connection{{At: timeAtSecond(95), Succeeded: true}}, "host 2 does not try"},
	} {
		h := &history.History{LogsByHost: map[int]history.WorkloadLog{1: working, 2: {ReadAt: timeAtSecond(100), Connections: c.connections}}}
		expectViolation(t, name, ConvergenceViolations(h), "pod-traffic", c.want)
	}
}

func TestRestore_LaterLossOfSurvivingDataIsViolation(t *testing.T) {
	for _, c := range []struct {
		seen          int
		write, object string
	}{{190, "", ""}, {220, "write 7", "Node/a"}} {
		h := &history.History{
			Restores:    sampleRestores,
			Writes:      []history.AcknowledgedWrite{{Interval: secondsInterval(150, 151), SequenceNumber: 7}},
			WriteAudits: []history.WriteAudit{{Interval: secondsInterval(c.seen, c.seen+1), FoundSequenceNumbers: []int{7}}, {Interval: secondsInterval(300, 301)}},
			APISamples: []history.APISample{
				{Interval: secondsInterval(c.seen, c.seen+1), DeletionCheckedObjects: []history.Object{{Key: "Node/a", UID: "1", Created: timeAtSecond(150)}}},
				{Interval: secondsInterval(300, 301)},
			},
		}
		expectViolation(t, "last seen at "+formatTimeOfDay(timeAtSecond(c.seen)), SafetyViolations(h), "acknowledged-writes", c.write)
		expectViolation(t, "last seen at "+formatTimeOfDay(timeAtSecond(c.seen)), SafetyViolations(h), "no-unrequested-deletion", c.object)
	}
}

func TestNoLeftovers_CountsAcrossSlowSamples(t *testing.T) {
	h := &history.History{SamplesByHost: map[int][]history.HostSample{}}
	for s := 0; s < 300; s += 70 {
		h.SamplesByHost[1] = append(h.SamplesByHost[1], history.HostSample{Interval: secondsInterval(s, s+40), Resources: []history.HostResource{{Kind: "mount", Owner: "gone"}}})
		h.APISamples = append(h.APISamples, history.APISample{Interval: secondsInterval(s+41, s+42)})
	}
	expectViolation(t, "samples end 70 s apart", SafetyViolations(h), "no-leftovers", "mount of gone")
}
