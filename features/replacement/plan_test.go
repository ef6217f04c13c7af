package replacement

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// site is a model of a cluster that has lost a host. It fails the test on a step whose precondition does not hold.
type site struct {
	t *rapid.T
	r Replacement

	host      HostState
	oldIsBack bool
	labeled   bool
	monitor   bool
	osds      map[string]OSDState
	poolWorks bool
	volumes   []*modelVolume
}

type modelVolume struct {
	onNewHost bool
	pv        PVState
	// source is the data that an exchanged PersistentVolume has.
	source  string
	staging StagingState
}

func drawSite(t *rapid.T) *site {
	s := &site{t: t, osds: map[string]OSDState{}, poolWorks: rapid.Bool().Draw(t, "pool works")}
	s.r = Replacement{Name: "old", NewName: rapid.SampledFrom([]string{"old", "new"}).Draw(t, "new name")}
	roles := rapid.SampledFrom([]string{"peer", "node", "peer node", "peer node"}).Draw(t, "roles")
	if strings.Contains(roles, "peer") {
		s.r.Peer, s.host.OldPeerExists = &Peer{ID: "1"}, true
	}
	if !strings.Contains(roles, "node") {
		return s
	}
	s.r.Node, s.host.OldNodeExists, s.r.Ceph.Monitor = &Node{Name: "old"}, rapid.Bool().Draw(t, "Node exists"), rapid.Bool().Draw(t, "monitor")
	for id := range rapid.IntRange(0, 2).Draw(t, "OSDs") {
		old := fmt.Sprint("old-", id)
		s.r.Ceph.OSDs, s.osds[old] = append(s.r.Ceph.OSDs, OSD{ID: id, UUID: old}), OSDDown
		s.r.Ceph.NewDisks = append(s.r.Ceph.NewDisks, Disk{UUID: fmt.Sprint("new-", id), Replaces: old})
	}
	for range rapid.IntRange(0, 3).Draw(t, "volumes") {
		s.r.Volumes = append(s.r.Volumes, Volume{Set: rapid.SampledFrom([]string{"set", "set", ""}).Draw(t, "set")})
		s.volumes = append(s.volumes, &modelVolume{onNewHost: rapid.Bool().Draw(t, "the disk has moved")})
	}
	return s
}

func (s *site) require(ok bool, step Step, precondition string) {
	if !ok {
		s.t.Fatalf("got the step %q, want it only when %s", step.Text, precondition)
	}
}

// passHost runs one step. A leader that fails does not store what the step has done.
func (s *site) passHost(fails bool) Step {
	o := s.host
	if s.oldIsBack && (o.OldPeerExists || o.OldNodeExists) {
		o.SignOfLife = "it answers"
	}
	if s.r.IsRetired(o) {
		s.r.Progress.Retired, s.r.Progress.NodeJoined = true, s.r.Progress.NodeJoined || o.NewNodeIsReady
	}
	step := s.r.PlanHost(o)
	if step.Action != NoAction && step.Action != DiscardNode {
		s.require(o.SignOfLife == "" && !s.r.Progress.Cancelled, step, "the host is lost and the replacement is wanted")
	}
	switch step.Action {
	case RemovePeer:
		s.host.OldPeerExists = false
	case RevokeNode:
		s.host.NodeRevoked = true
	case DeleteNode:
		s.require(s.host.NodeRevoked, step, "the old host cannot register again")
		s.host.OldNodeExists = false
	case PrepareNode:
		s.require(!s.host.OldNodeExists, step, "the old Node is gone")
		s.host.NewNodeUID, s.labeled = types.UID("new"), true
		if !fails {
			s.r.Progress.NodeUID = s.host.NewNodeUID
		}
	case DiscardNode:
		s.require(!s.host.NewNodeRegistered, step, "no host has joined")
		s.host.NewNodeUID = ""
	default:
	}
	return step
}

func (s *site) passCeph(fails bool) Step {
	step := s.r.PlanCeph(CephState{NewNodeIsReady: s.host.NewNodeIsReady, OSDs: maps.Clone(s.osds)})
	if step.Action != NoAction {
		s.require(s.host.NewNodeIsReady && !s.r.Progress.Cancelled, step, "the new node is ready and the replacement is wanted")
	}
	switch step.Action {
	case ReplaceMonitor:
		s.monitor, s.r.Progress.MonitorReplaced = true, !fails
	case AddDisk:
		s.require(s.osds[step.Disk.UUID] == OSDAbsent && s.osds[step.Disk.Replaces] != OSDOnNewHost, step, "the disk has no OSD")
		s.osds[step.Disk.UUID] = OSDDown
	case RemoveOSD:
		s.require(s.osds[step.OSD.UUID] == OSDDown, step, "the OSD is down")
		s.require(s.osds[fmt.Sprint("new-", step.OSD.ID)] == OSDOnNewHost, step, "its successor runs")
		if !fails {
			delete(s.osds, step.OSD.UUID)
		}
	case RemoveCephHost:
		s.r.Progress.CephHostRemoved = !fails
	default:
	}
	return step
}

func (s *site) passVolume(i int, fails bool) Step {
	v, m := &s.r.Volumes[i], s.volumes[i]
	if v.Result != "" {
		return Step{}
	}
	listed := s.r.Progress.NodeJoined && s.host.NewNodeIsReady && s.poolWorks
	o := VolumeState{ClaimExists: true, PV: m.pv, Staging: m.staging, NewNodeIsReady: s.host.NewNodeIsReady, PoolWorks: listed, HasOriginal: listed && m.onNewHost}
	if m.pv == PVExchanged {
		o.HasOriginal = m.source == "original"
	}
	step := s.r.PlanVolume(*v, o)
	exchange := func(source string) {
		if m.pv = PVAbsent; !fails {
			m.pv, m.source = PVExchanged, source
		}
	}
	switch step.Action {
	case StartRestore:
		s.require(listed && !m.onNewHost && v.Set != "" && m.staging == StagingAbsent && !s.r.Progress.Cancelled, step, "the node lacks the volume, and a set has it")
		m.staging = StagingFilling
	case UseRestored:
		s.require(listed && !m.onNewHost && m.staging == StagingComplete, step, "the node lacks the volume, and the copy is complete")
		exchange("backup")
	case UseOriginal:
		s.require(m.onNewHost, step, "the node has the volume")
		exchange("original")
	case DiscardStaging:
		s.require(m.pv != PVAbsent, step, "the PVC has a PersistentVolume")
		m.staging = StagingTerminating
	default:
	}
	if step.IsDone() && !fails {
		v.Result = step.Text
	}
	return step
}

// advanceWorld completes what other controllers and Ceph have been asked to do.
func (s *site) advanceWorld() {
	for uuid, state := range s.osds {
		if strings.HasPrefix(uuid, "new-") && state == OSDDown {
			s.osds[uuid] = OSDOnNewHost
		}
	}
	for _, m := range s.volumes {
		if next, found := map[StagingState]StagingState{StagingFilling: StagingComplete, StagingTerminating: StagingAbsent}[m.staging]; found {
			m.staging = next
		}
	}
}

func (s *site) joinPeer() { s.host.NewPeerVotes = s.r.Peer != nil && !s.host.OldPeerExists }

func (s *site) joinNode() {
	if s.r.Node != nil && s.r.Progress.Retired {
		s.host.NewNodeUID, s.host.NewNodeRegistered, s.host.NewNodeIsReady = "new", true, true
	}
}

func (s *site) setOldHost(isBack bool) {
	s.oldIsBack = isBack
	for _, osd := range s.r.Ceph.OSDs {
		if state := s.osds[osd.UUID]; state == OSDDown || state == OSDElsewhere {
			s.osds[osd.UUID] = map[bool]OSDState{true: OSDElsewhere, false: OSDDown}[isBack]
		}
	}
}

// runRandomly interleaves the leader's passes with joins, failures and the operator's actions.
func (s *site) runRandomly(mayCancel bool) {
	t := s.t
	events := []string{"host", "host", "host", "ceph", "ceph", "volume", "volume", "volume", "world", "peer joins", "node joins", "node restarts", "old host", "pool", "disk moves", "OSD moves", "cancel"}
	for range rapid.IntRange(0, 150).Draw(t, "events") {
		fails := rapid.IntRange(0, 2).Draw(t, "failover") == 0
		switch event := rapid.SampledFrom(events).Draw(t, "event"); {
		case event == "host":
			s.passHost(fails)
		case event == "ceph":
			s.passCeph(fails)
		case event == "volume" && len(s.volumes) > 0:
			s.passVolume(rapid.IntRange(0, len(s.volumes)-1).Draw(t, "volume"), fails)
		case event == "world":
			s.advanceWorld()
		case event == "peer joins":
			s.joinPeer()
		case event == "node joins":
			s.joinNode()
		case event == "node restarts":
			s.host.NewNodeIsReady = false
		case event == "old host":
			s.setOldHost(fails)
		case event == "pool":
			s.poolWorks = !fails
		case event == "disk moves" && fails && len(s.volumes) > 0 && s.volumes[0].pv != PVExchanged && s.r.Volumes[0].Result == "":
			s.volumes[0].onNewHost = true
		case event == "OSD moves" && s.host.NewNodeIsReady && s.osds["old-0"] == OSDDown:
			s.osds["old-0"] = OSDOnNewHost
		case event == "cancel" && mayCancel && fails && s.r.Progress.Retired:
			s.r.Progress.Cancelled = true
		}
	}
}

// settle lets everything succeed, and returns the steps that remain.
func (s *site) settle() (remaining []Step) {
	s.setOldHost(false)
	s.poolWorks = true
	for range 30 {
		s.joinPeer()
		s.joinNode()
		s.advanceWorld()
		remaining = []Step{s.passHost(false), s.passCeph(false)}
		for i := range s.volumes {
			remaining = append(remaining, s.passVolume(i, false))
		}
	}
	return slices.DeleteFunc(remaining, Step.IsDone)
}

func TestProperty_AnyOrderEndsInTheFullTakeover(t *testing.T) {
	property.Check(t, 1000, func(t *rapid.T) {
		s := drawSite(t)
		s.runRandomly(false)
		remaining := s.settle()
		if h := s.host; h.OldPeerExists || h.OldNodeExists || h.NewPeerVotes != (s.r.Peer != nil) || (s.labeled && h.NodeRevoked) != (s.r.Node != nil) || s.monitor != s.r.Ceph.Monitor {
			t.Fatalf("got %+v, labels %t and monitor %t, want the roles of %+v", h, s.labeled, s.monitor, s.r)
		}
		for _, disk := range s.r.Ceph.NewDisks {
			if old := s.osds[disk.Replaces]; old != OSDOnNewHost && (old != OSDAbsent || s.osds[disk.UUID] != OSDOnNewHost) {
				t.Fatalf("got the OSDs %v, want %s moved or replaced", s.osds, disk.Replaces)
			}
		}
		undecided := 0
		for i, m := range s.volumes {
			switch keeps := m.source == "original" || m.pv == PVOriginal && s.r.NewName == s.r.Name; {
			case m.staging != StagingAbsent:
				t.Fatalf("got %+v, want no staging PVC", m)
			case m.onNewHost && !keeps:
				t.Fatalf("got %+v, want the original data", m)
			case !m.onNewHost && s.r.Volumes[i].Set != "" && m.source != "backup":
				t.Fatalf("got %+v, want the data of the backup", m)
			case !m.onNewHost && s.r.Volumes[i].Set == "":
				undecided++
			}
		}
		if len(remaining) != undecided || slices.ContainsFunc(remaining, func(step Step) bool { return !strings.Contains(step.Text, "has no backup") }) {
			t.Fatalf("got the steps %v, want only %d volumes without a backup", remaining, undecided)
		}
	})
}

func TestProperty_CancellationLeavesEveryPVCWithAVolume(t *testing.T) {
	property.Check(t, 1000, func(t *rapid.T) {
		s := drawSite(t)
		s.runRandomly(true)
		s.r.Progress.Cancelled = true
		if remaining := s.settle(); len(remaining) > 0 {
			t.Fatalf("got the steps %v, want none", remaining)
		}
		for _, m := range s.volumes {
			if m.pv == PVAbsent || m.staging != StagingAbsent {
				t.Fatalf("got %+v, want a PersistentVolume and no staging PVC", m)
			}
		}
	})
}

func TestPlanCeph_KeepsAnOSDThatNoDiskReplaces(t *testing.T) {
	r := Replacement{Name: "a", NewName: "a", Node: &Node{Name: "a"}, Ceph: Ceph{OSDs: []OSD{{ID: 2, UUID: "old"}}}, Progress: Progress{NodeJoined: true}}
	got := r.PlanCeph(CephState{NewNodeIsReady: true, OSDs: map[string]OSDState{"old": OSDDown}})
	if got.Action != NoAction || got.State != operation.Stopped || !strings.Contains(got.Text, "controld node replace a --disk") {
		t.Errorf("got %+v, want a stop that asks for a disk", got)
	}
}

func TestWriteInventory_SaysWhatHasNoBackup(t *testing.T) {
	now := time.Now()
	r := Replacement{Name: "a", NewName: "a", Volumes: []Volume{
		{Claim: sitebackup.Claim{Namespace: "shop", Name: "db"}, Set: "one", Captured: now.Add(-9 * time.Hour)},
		{Claim: sitebackup.Claim{Namespace: "shop", Name: "cache"}, NoBackup: "no set has its data"},
	}}
	var got strings.Builder
	if err := r.WriteInventory(&got, now); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"its backup in set one is 9h old", "NO BACKUP: no set has its data"} {
		if !strings.Contains(got.String(), want) {
			t.Errorf("got %q, want %q in it", got.String(), want)
		}
	}
}
