package peer

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
)

var (
	enableRequest = ChangeRequest{Enable: &cephapi.EnableRequest{Nodes: []string{"a", "b", "c"}}}
	addRequest    = ChangeRequest{AddDisk: &cephapi.AddDiskRequest{Node: "a", Device: "/dev/sdb", Memory: 4 << 30}}
	removeRequest = ChangeRequest{RemoveDisk: &cephapi.RemoveDiskRequest{ID: 3}}
)

func TestAdvance_RunsThePhasesInOrder(t *testing.T) {
	setup := func(monitors phase) []phase {
		return []phase{phaseInstallDaemons, phaseInstallClients, monitors, phaseStartDaemons, phaseCreatePools, phaseDone}
	}
	for _, c := range []struct {
		name   string
		change Change
		start  changeObservation
		want   []phase
	}{
		{name: "a new cluster", change: Change{Request: enableRequest, NewCluster: true}, want: setup(phaseCreateMonitors)},
		{
			name: "an unfinished setup", change: Change{Request: enableRequest},
			start: changeObservation{fsid: "own", awaitsFirstQuorum: true}, want: setup(phaseCreateMonitors),
		},
		{name: "a running cluster", change: Change{Request: enableRequest}, start: changeObservation{fsid: "own"}, want: setup(phaseReplaceMonitors)},
		{
			name: "a new disk", change: Change{Request: addRequest}, start: changeObservation{fsid: "own"},
			want: []phase{phasePrepareHost, phaseCreateDisk, phaseStartDisk, phaseDone},
		},
		{
			name: "a used disk", change: Change{Request: removeRequest, Disk: changedDisk{Host: "a"}}, start: changeObservation{fsid: "own"},
			want: []phase{phaseEmptyDisk, phaseMoveData, phasePurgeDisk, phaseDone},
		},
		{
			name: "a disk that has never started", change: Change{Request: removeRequest}, start: changeObservation{fsid: "own"},
			want: []phase{phaseEmptyDisk, phasePurgeDisk, phaseDone},
		},
	} {
		change, o := c.change, c.start
		change.FSID, change.Phase, o.step = "own", change.Request.firstPhase(), &stepResult{}
		got := []phase{change.Phase}
		for !change.isFinished() && len(got) <= len(c.want) {
			if change.Phase == phaseCreateMonitors {
				o.fsid, o.awaitsFirstQuorum = "own", false
			}
			change = change.advance(o)
			got = append(got, change.Phase)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestAdvance_ResumesOnlyWhatIsStillValid(t *testing.T) {
	var start time.Time
	failure := &stepResult{err: errors.New("no answer")}
	for _, c := range []struct {
		name       string
		phase      phase
		newCluster bool
		seen       changeObservation
		want       phase
		wantText   string
	}{
		{name: "a new leader", phase: phaseCreateDisk, seen: changeObservation{fsid: "own"}, want: phaseCreateDisk},
		{name: "no connection yet", phase: phaseCreateMonitors, newCluster: true, want: phaseCreateMonitors},
		{name: "no quorum yet", phase: phaseCreateMonitors, seen: changeObservation{fsid: "own", awaitsFirstQuorum: true}, want: phaseCreateMonitors},
		{name: "the monitors' key is gone", phase: phaseCreateMonitors, seen: changeObservation{fsid: "own"}, want: phaseStartDaemons},
		{name: "a failed step", phase: phaseStartDisk, seen: changeObservation{fsid: "own", step: failure}, want: phaseFailed, wantText: "no answer"},
		{name: "a disconnect", phase: phaseMoveData, want: phaseFailed, wantText: "connection to Ceph has changed"},
		{name: "a disconnect from a new cluster", phase: phaseCreatePools, newCluster: true, want: phaseFailed, wantText: "has changed"},
		{
			name: "another Ceph cluster", phase: phaseInstallClients, newCluster: true, seen: changeObservation{fsid: "other"},
			want: phaseFailed, wantText: "has changed",
		},
		{name: "a rollback", phase: phaseEmptyDisk, seen: changeObservation{fsid: "own", upgradePlan: 7}, want: phaseFailed, wantText: "rollback"},
		{name: "a finished change", phase: phaseDone, seen: changeObservation{upgradePlan: 7}, want: phaseDone},
		{
			name: "a long pause", phase: phaseEmptyDisk, seen: changeObservation{fsid: "own", now: start.Add(maxPause + time.Second)},
			want: phaseFailed, wantText: "too long",
		},
		{name: "data moves for days", phase: phaseMoveData, seen: changeObservation{fsid: "own", now: start.Add(72 * time.Hour)}, want: phaseMoveData},
		{
			name: "Ceph does not answer", phase: phaseMoveData, seen: changeObservation{fsid: "own", step: failure},
			want: phaseMoveData, wantText: "Waiting for Ceph: no answer",
		},
		{
			name: "a running disk is needed", phase: phaseMoveData, want: phaseMoveData, wantText: "12 placement groups remain",
			seen: changeObservation{fsid: "own", step: &stepResult{diskIsNeeded: true, disks: []cephapi.Disk{{Up: true, PlacementGroups: 12}}}},
		},
		{
			name: "a failed disk is needed", phase: phaseMoveData, want: phaseMoveData, wantText: "three copies",
			seen: changeObservation{fsid: "own", step: &stepResult{diskIsNeeded: true, disks: []cephapi.Disk{{}}}},
		},
		{
			name: "the disk has a weight again", phase: phaseMoveData, seen: changeObservation{fsid: "own", step: &stepResult{diskHasWeight: true}},
			want: phaseFailed, wantText: "cancelled",
		},
	} {
		got := Change{FSID: "own", Phase: c.phase, NewCluster: c.newCluster, Updated: start}.advance(c.seen)
		if got.Phase != c.want {
			t.Errorf("%s: got the phase %s, want %s", c.name, got.Phase, c.want)
		}
		wantText(t, c.name, got.Error+got.Wait, c.wantText)
	}
}

func TestStatus_RemovalRefusesAnUpgradeOnlyWhileCephAnswers(t *testing.T) {
	c := Change{Request: removeRequest, Phase: phaseMoveData, Disk: changedDisk{ID: 3, Weight: 1.5}}
	moving := c.awaitData(stepResult{diskIsNeeded: true}).status()
	wantText(t, "refusal", errorText(operation.Conflict(operation.Upgrade, []operation.Status{moving})),
		"cancel it with `ceph osd crush reweight osd.3 1.50000; ceph osd in 3`")
	silent := c.awaitData(stepResult{err: errors.New("timeout\ndetails")}).status()
	wantText(t, "refusal without Ceph", errorText(operation.Conflict(operation.Upgrade, []operation.Status{silent})), "")
	wantText(t, "status", silent.String(), "removing the disk 3: waiting for Ceph: timeout; to cancel")
}

func TestWithMessage_BoundsTheWarningsAndKeepsTheSteps(t *testing.T) {
	var c Change
	for range 5000 {
		c = c.withMessage(cephapi.WarningPrefix + "a node is not ready")
	}
	c = c.withMessage("Starting the monitors.")
	if got, want := c.Messages[maxMessages:], []string{omittedWarnings, "Starting the monitors."}; !slices.Equal(got, want) {
		t.Errorf("got the last messages %s, want %q", strings.Join(got, "|"), want)
	}
}
