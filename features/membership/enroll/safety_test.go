package enroll

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func touch(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestInit_RejectsFormerPeerHost(t *testing.T) {
	for file, want := range map[string]string{"etc/admin.kubeconfig": "mount the disk", "state/pki/apiserver.crt": "keys of an earlier cluster", "state/pki/ca.crt": ""} {
		dir := t.TempDir()
		touch(t, dir, file)
		err := checkNoEarlierPeer(filepath.Join(dir, "state"), filepath.Join(dir, "etc/admin.kubeconfig"))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("with %s: got %v, want %q", file, err, want)
		}
	}
}

func TestInit_RejectsHostInterfaceInClusterCIDRs(t *testing.T) {
	n, err := networks.Parse("10.244.0.0/16", "10.96.0.0/16")
	if err != nil {
		t.Fatal(err)
	}
	for second, refused := range map[string]bool{"10.96.0.77/24": true, "10.244.3.1/24": true, "10.0.0.5/8": false} {
		if err := checkHostNetworks(n, []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24"), netip.MustParsePrefix(second)}); (err != nil) != refused || refused && !strings.Contains(err.Error(), "overlaps") {
			t.Errorf("with %s: got %v, want a refusal: %t", second, err, refused)
		}
	}
}

func TestReset_KeepsAuditLogAndManifests(t *testing.T) {
	dir := t.TempDir()
	touch(t, dir, "raft/log", "backup-tmp/pack", "pki/ca.key", "audit/audit.log", "applications/shop.yaml")
	var out strings.Builder
	if err := resetState(peer.Config{StateDir: dir, AuditLog: filepath.Join(dir, "audit/audit.log")}, &out); err != nil {
		t.Fatal(err)
	}
	for pattern, want := range map[string]int{"raft": 0, "backup-tmp": 0, "pki": 0, "applications": 0, "audit/audit.log": 1, "applications.reset-*/shop.yaml": 1} {
		got, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil || len(got) != want {
			t.Errorf("%s: got %q, %v, want %d files", pattern, got, err, want)
		} else if want > 0 && !strings.Contains(out.String(), filepath.Dir(got[0])) {
			t.Errorf("got the output %q, want it to name %s", out.String(), filepath.Dir(got[0]))
		}
	}
}

func TestCheckJoin_FailsWhenClusterRefuses(t *testing.T) {
	tok, host := cluster(t, 0, func(w http.ResponseWriter, _ *http.Request) {
		peer.WriteRefusal(w, http.StatusConflict, errors.New("the name a is taken"))
	})
	own, err := addresses()
	if err != nil || len(own) == 0 {
		t.Fatalf("got the addresses %v, %v; this test needs a host with a network address", own, err)
	}
	err = CheckJoin(t.Context(), JoinOptions{Config: peer.Default(), Line: tok.Word() + "@" + host, Name: "a", Advertise: own[0].Addr().String()})
	if err == nil || !strings.Contains(err.Error(), "is taken") {
		t.Errorf("got %v, want the cluster's refusal", err)
	}
}

func TestRecover_AsksTheOtherPeers(t *testing.T) {
	a, b, c := raftfsm.Member{ID: 1, Name: "a", Voter: true}, raftfsm.Member{ID: 2, Name: "b", Voter: true}, raftfsm.Member{ID: 3, Name: "c", Voter: true}
	local := &raftfsm.Offline{ID: a.ID, Members: []raftfsm.Member{a, b, c}}
	down := func(m raftfsm.Member) raftfsm.MemberState {
		return raftfsm.MemberState{Member: m, Err: errors.New("no route")}
	}
	up := func(m raftfsm.Member, leader raftfsm.PeerID) raftfsm.MemberState {
		return raftfsm.MemberState{Member: m, Leader: leader, CanVote: true}
	}
	type answers = []raftfsm.MemberState
	for name, test := range map[string]struct {
		first, later answers
		refusal, out string
	}{
		"both are gone":         {first: answers{down(b), down(c)}, out: "c does not answer"},
		"they have a leader":    {first: answers{up(b, c.ID), up(c, c.ID)}, refusal: "has a leader, c"},
		"they are electing one": {first: answers{up(b, a.ID), up(c, 0)}, later: answers{up(b, b.ID), up(c, b.ID)}, refusal: "has a leader, b"},
		"one is left":           {first: answers{up(b, 0), down(c)}, out: "are a majority"},
		"this peer was removed": {first: answers{{Member: b, Err: raftfsm.ErrRemoved}, down(c)}, refusal: "was removed"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			began := time.Now()
			err := checkQuorumLost(t.Context(), local, 20*time.Second, &out, func(context.Context) answers {
				if time.Since(began) > 2*time.Second {
					return test.later
				}
				return test.first
			})
			if (err == nil) != (test.refusal == "") || err != nil && !strings.Contains(err.Error(), test.refusal) || !strings.Contains(out.String(), test.out) {
				t.Errorf("%s: got %v and the output %q, want the refusal %q and the output %q", name, err, out.String(), test.refusal, test.out)
			}
		})
	}
}
