package operations

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// fixture has five healthy voters, so that only the lock keeps two of them from stopping.
type fixture struct {
	*Registry
	cluster uint64
	peers   []raftfsm.PeerStatus
	steps   []string // of the hardening
}

var (
	hardenA = Disruption{Kind: operation.Hardening, Peer: "a", How: operation.Restart, Step: "first"}
	expandB = Disruption{Kind: operation.NetworkChange, Peer: "b", How: operation.Restart, Step: "second"}
)

func newFixture() *fixture {
	local, f := store.New(store.Options{}), &fixture{cluster: 1, steps: []string{hardenA.Step}}
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		f.peers = append(f.peers, raftfsm.PeerStatus{Member: raftfsm.Member{Name: name, Voter: true}, Reachable: true})
	}
	f.Registry = &Registry{Self: "b", Raft: f, Records: records.Store{Local: local, Proposer: store.NewLocal(local)}}
	f.Sources = map[operation.Kind]Source{operation.Hardening: func(context.Context) ([]operation.Status, error) {
		return []operation.Status{{Kind: operation.Hardening, State: operation.Running, Steps: f.steps}}, nil
	}}
	return f
}

func (f *fixture) ClusterID() uint64 { return f.cluster }

func (f *fixture) Status(context.Context) raftfsm.Status { return raftfsm.Status{Peers: f.peers} }

func (f *fixture) Members() (members []raftfsm.Member) {
	for _, p := range f.peers {
		members = append(members, p.Member)
	}
	return members
}

// wantError expects no error if text is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || !strings.Contains(fmt.Sprint(err), text) {
		t.Fatalf("got the error %v, want %q", err, text)
	}
}

func TestLock_SecondPeerWaitsWhileTheLockIsValid(t *testing.T) {
	const held = "has finished with peer a"
	for name, tc := range map[string]struct {
		change func(*fixture)
		want   string
	}{
		"the holder has not stopped yet":   {func(*fixture) {}, held},
		"the holder is down":               {func(f *fixture) { f.peers[0].Reachable = false }, held},
		"the holder's kind is unknown":     {func(f *fixture) { f.Sources = nil }, held},
		"the holder is ready":              {func(f *fixture) { f.steps = nil }, ""},
		"the operation has moved on":       {func(f *fixture) { f.steps = []string{"later"} }, ""},
		"the holder was removed":           {func(f *fixture) { f.peers = f.peers[1:] }, ""},
		"the cluster was restored":         {func(f *fixture) { f.cluster++ }, ""},
		"the second peer is down already":  {func(f *fixture) { f.peers[1].Reachable, f.peers[1].LastContact = false, time.Now().Add(-time.Minute) }, ""},
		"the last contact is unknown":      {func(f *fixture) { f.peers[1].Reachable = false }, held},
		"the second peer is only slow":     {func(f *fixture) { f.peers[1].Reachable, f.peers[1].LastContact = false, time.Now() }, held},
		"the quorum needs the second peer": {func(f *fixture) { f.steps, f.peers[2].DiskFull, f.peers[3].Behind = nil, true, "no log" }, "2 of 5"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			wantError(t, f.Lock(t.Context(), hardenA), "")
			wantError(t, f.Lock(t.Context(), hardenA), "")
			tc.change(f)
			wantError(t, f.Lock(t.Context(), expandB), tc.want)
		})
	}
}

func TestLock_ReplacesDamagedValue(t *testing.T) {
	f := newFixture()
	wantError(t, f.Records.Write(t.Context(), map[string]any{disruptionKey: "damaged"}), "")
	wantError(t, f.Lock(t.Context(), hardenA), "")
	wantError(t, f.Lock(t.Context(), expandB), "peer a")
}

func TestLock_NoRestartDuringPoweroff(t *testing.T) {
	f := newFixture()
	f.Sources[operation.Poweroff] = func(context.Context) ([]operation.Status, error) {
		return []operation.Status{{Kind: operation.Poweroff, State: operation.Running}}, nil
	}
	wantError(t, f.Lock(t.Context(), hardenA), "power-off")
}

func TestPrepareLock_WriteFailsIfTheLockWasTakenMeanwhile(t *testing.T) {
	f, values := newFixture(), map[string]any{}
	guards, err := f.PrepareLock(t.Context(), expandB, values)
	wantError(t, err, "")
	wantError(t, f.Lock(t.Context(), hardenA), "")
	_, version := f.readLock(disruptionKey)
	wantError(t, f.release(t.Context(), version), "")
	wantError(t, f.Records.Write(t.Context(), values, guards...), records.ErrChanged.Error())
}

func TestLock_RepeatedStepRenewsItsVoidLock(t *testing.T) {
	f, values := newFixture(), map[string]any{}
	wantError(t, f.Lock(t.Context(), hardenA), "")
	f.steps = nil
	guards, err := f.PrepareLock(t.Context(), expandB, values)
	wantError(t, err, "")
	wantError(t, f.Lock(t.Context(), hardenA), "")
	wantError(t, f.Records.Write(t.Context(), values, guards...), records.ErrChanged.Error())
}

func TestRun_LocksOfADeadPeerExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		go func() { _ = f.Run(t.Context()) }()
		wantError(t, f.Lock(t.Context(), hardenA), "")
		wantError(t, f.lockAdmission(t.Context(), f.newHolder(operation.Upgrade, "a", "lost")), "")
		start := func(context.Context) error { return nil }
		wantError(t, f.Admit(t.Context(), operation.EnableFencing, start), "peer a is starting an upgrade")
		time.Sleep(admissionExpiry)
		wantError(t, f.Admit(t.Context(), operation.EnableFencing, start), "")
		wantError(t, f.Lock(t.Context(), expandB), "peer a")
		time.Sleep(disruptionExpiry)
		wantError(t, f.Lock(t.Context(), expandB), "")
	})
}

type withoutQuorum struct{ store.Proposer }

func (withoutQuorum) ReadIndex(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestAdmit_WithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		f.Records.Proposer = withoutQuorum{}
		for kind, want := range map[operation.Kind]bool{operation.Readdress: true, operation.Poweroff: true, operation.EnableFencing: false} {
			started := false
			err := f.Admit(t.Context(), kind, func(ctx context.Context) error {
				started = true
				return ctx.Err()
			})
			if started != want || (err == nil) != want {
				t.Errorf("%s: got started=%t and %v, want started=%t", kind, started, err, want)
			}
		}
	})
}
