package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

const testPlanKey = "/plan"

func newChangeStore() ChangeStore {
	local := store.New(store.Options{})
	r := records.Store{Local: local, Proposer: store.NewLocal(local)}
	return ChangeStore{
		Records: r, ClusterID: func() uint64 { return 1 },
		UpgradePlan: func() (records.Version, error) { return r.Get(testPlanKey, nil) },
	}
}

func beginChange(t *testing.T, s ChangeStore, request ChangeRequest) (id string) {
	t.Helper()
	id, err := s.Begin(t.Context(), Change{Request: request, FSID: "own", Disk: changedDisk{ID: 3, Host: "a"}})
	must(t, err)
	return id
}

func listedChanges(t *testing.T, s ChangeStore) (lines string) {
	t.Helper()
	all, err := s.Unfinished(t.Context())
	must(t, err)
	for _, status := range all {
		lines += status.String() + "\n"
	}
	return lines
}

func newRunner(s ChangeStore, runStep func(context.Context, Change, progress) stepResult) changeRunner {
	connected := func() (connection, error) { return connection{FSID: "own"}, nil }
	return changeRunner{store: s, connection: connected, runStep: runStep, log: slog.New(slog.DiscardHandler)}
}

func followChange(t *testing.T, s ChangeStore, id string) (output string, _ error) {
	err := s.follow(t.Context(), id, func(message string) { output += message + "\n" }, func() error { return nil })
	return output, err
}

// The leadership ends during any of the steps, which then fail as a cancelled call does.
func TestProperty_ChangeSurvivesEveryFailover(t *testing.T) {
	wanted := map[ChangeRequest][]phase{
		enableRequest: {phaseInstallDaemons, phaseInstallClients, phaseReplaceMonitors, phaseStartDaemons, phaseCreatePools},
		addRequest:    {phasePrepareHost, phaseCreateDisk, phaseStartDisk},
		removeRequest: {phaseEmptyDisk, phaseMoveData, phasePurgeDisk},
	}
	property.Check(t, 200, func(rt *rapid.T) {
		request := rapid.SampledFrom([]ChangeRequest{enableRequest, addRequest, removeRequest}).Draw(rt, "request")
		failovers := rapid.SliceOfN(rapid.Bool(), 0, 12).Draw(rt, "failovers")
		s := newChangeStore()
		id := beginChange(t, s, request)
		var completed []phase
		for finished := false; !finished; {
			term, endTerm := context.WithCancel(t.Context())
			finished = newRunner(s, func(ctx context.Context, c Change, report progress) stepResult {
				report(string(c.Phase))
				if len(failovers) > 0 {
					fails := failovers[0]
					if failovers = failovers[1:]; fails {
						endTerm()
						return stepResult{err: ctx.Err()}
					}
				}
				if c.Phase == phaseStartDisk && c.Disk.ID != 7 {
					rt.Errorf("got the disk %d, want the one that was created", c.Disk.ID)
				}
				completed = append(completed, c.Phase)
				return stepResult{createdDisk: 7}
			}).resume(term, id) == nil
			endTerm()
			if listed := listedChanges(t, s); strings.Contains(listed, "(running)") == finished {
				rt.Fatalf("got the status %q for a change that is finished: %t", listed, finished)
			}
		}
		if _, err := followChange(t, s, id); err != nil || !slices.Equal(completed, wanted[request]) {
			rt.Fatalf("got the error %v after the steps %v, want %v", err, completed, wanted[request])
		}
	})
}

func TestFollow_ReportsEveryMessageAndTheFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, polls := newChangeStore(), 0
		runner := newRunner(s, func(_ context.Context, c Change, report progress) stepResult {
			if c.Phase == phasePurgeDisk {
				report.warnf("the host is down.")
				return stepResult{err: errors.New("cannot purge")}
			}
			polls++
			return stepResult{diskIsNeeded: polls < 5}
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = runner.run(ctx) }() // It fails only for a damaged record.
		output, err := followChange(t, s, beginChange(t, s, removeRequest))
		wantText(t, "error", errorText(err), "cannot purge")
		if want := "Waiting until all data has three copies on the other disks.\nwarning: the host is down.\n"; output != want {
			t.Errorf("got the output %q, want %q", output, want)
		}
		wantText(t, "status", listedChanges(t, s), "")
	})
}

func TestFollow_EndsAChangeThatTheLeaderCannotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newChangeStore()
		err := s.follow(t.Context(), beginChange(t, s, addRequest), nil, func() error { return errOutdatedLeader })
		wantText(t, "error", errorText(err), "runs 0.2.0")
		wantText(t, "status", listedChanges(t, s), "")
	})
}

func TestUnfinished_ListsAnUnreportedFailureUntilTheCommandIsRepeated(t *testing.T) {
	s := newChangeStore()
	fail := func(context.Context, Change, progress) stepResult { return stepResult{err: errors.New("no space")} }
	must(t, newRunner(s, fail).resume(t.Context(), beginChange(t, s, addRequest)))
	wantText(t, "status", listedChanges(t, s), "(stopped): adding the disk /dev/sdb on a has failed: no space")
	beginChange(t, s, addRequest)
	if got := listedChanges(t, s); strings.Contains(got, "stopped") || !strings.Contains(got, "(running)") {
		t.Errorf("got %q, want only the new change", got)
	}
}

func TestRunner_RunsNoStepAfterARollbackOrARestore(t *testing.T) {
	noStep := func(_ context.Context, c Change, _ progress) stepResult {
		t.Errorf("got a step in the phase %s, want none", c.Phase)
		return stepResult{}
	}
	s := newChangeStore()
	id := beginChange(t, s, removeRequest)
	restored := s
	restored.ClusterID = func() uint64 { return 2 }
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = newRunner(restored, noStep).run(ctx) }() // It fails only for a damaged record.
		synctest.Wait()
	})
	wantText(t, "status after a restore", listedChanges(t, restored), "")

	must(t, s.Records.Write(t.Context(), map[string]any{testPlanKey: "back"}))
	wantText(t, "status without a leader", listedChanges(t, s), "(stopped)")
	must(t, newRunner(s, noStep).resume(t.Context(), id))
}

func TestBegin_JoinsTheSameRequestAndRefusesAConflictingOne(t *testing.T) {
	add := func(node, device string, memory int64) ChangeRequest {
		return ChangeRequest{AddDisk: &cephapi.AddDiskRequest{Node: node, Device: device, Memory: memory}}
	}
	reordered := ChangeRequest{Enable: &cephapi.EnableRequest{Nodes: []string{"c", "a", "b"}}}
	for _, c := range []struct {
		name          string
		first, second ChangeRequest
		movesData     bool
		want          string
	}{
		{name: "the same nodes", first: enableRequest, second: reordered, want: "joined"},
		{name: "the same disk", first: add("a", "/dev/sdb", 1), second: add("a", "/dev/sdb", 1), want: "joined"},
		{name: "other memory", first: add("a", "/dev/sdb", 1), second: add("a", "/dev/sdb", 2), want: "refused"},
		{name: "the same host", first: add("a", "/dev/sdb", 1), second: add("a", "/dev/sdc", 1), want: "refused"},
		{name: "another host", first: add("a", "/dev/sdb", 1), second: add("b", "/dev/sdb", 1), want: "begun"},
		{name: "a disk during the setup", first: enableRequest, second: addRequest, want: "refused"},
		{name: "a disk while data moves", first: removeRequest, movesData: true, second: addRequest, want: "begun"},
		{name: "the same removal while data moves", first: removeRequest, movesData: true, second: removeRequest, want: "joined"},
	} {
		s := newChangeStore()
		first, err := s.get(beginChange(t, s, c.first))
		must(t, err)
		if c.movesData {
			must(t, s.save(t.Context(), first.enter(phaseMoveData)))
		}
		got := "begun"
		if id, err := s.Begin(t.Context(), Change{Request: c.second}); err != nil {
			got = "refused"
		} else if id == first.ID {
			got = "joined"
		}
		wantText(t, c.name, got, c.want)
	}
}

func TestEnsureFirstConnection_KeepsTheKeysOfAnUnfinishedSetup(t *testing.T) {
	const storedBy020 = `{"format":1,"fsid":"own","monitors":{"a":"192.0.2.1:3300"},"user":"admin","key":"K","hosts":["a"],` +
		`"setUpByTripod":true,"monitorKey":"M"}`
	m := New(&feature.Peer{}, secretstoretest.New(t))
	_, err := m.secrets.Write(t.Context(), map[string]any{connectionKey: json.RawMessage(storedBy020)})
	must(t, err)
	c, err := m.ensureFirstConnection(t.Context(), "own", []host{testHost("a", "192.0.2.1")})
	if err != nil || !c.awaitsFirstQuorum() || c.Key != "K" || c.MonitorKey != "M" {
		t.Errorf("got %+v and the error %v, want the stored keys", c, err)
	}
	_, err = m.ensureFirstConnection(t.Context(), "own", []host{testHost("b", "192.0.2.2")})
	wantText(t, "other hosts", errorText(err), "has begun on a")
}

func TestPurgeDisk_LeavesANewDiskWithTheSameID(t *testing.T) {
	for weight, wantPurge := range map[float64]bool{0: true, 1.5: false} {
		tree := fmt.Sprintf(`{"nodes": [{"id": 3, "crush_weight": %v}]}`, weight)
		calls := fakeprogram.Install(t, "ceph", `*"osd tree"*) echo '`+tree+`';; *json) echo '{}';;`)
		result := newConnectedManager(t, connection{}).purgeDisk(t.Context(), changedDisk{ID: 3}, nil)
		must(t, result.err)
		if strings.Contains(calls(), "osd purge") != wantPurge || result.diskHasWeight == wantPurge {
			t.Errorf("with the weight %v, got %+v and these calls, want a purge: %t\n%s", weight, result, wantPurge, calls())
		}
	}
}

func testHost(name, address string) host {
	return host{node: &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}, address: netip.MustParseAddr(address)}
}
