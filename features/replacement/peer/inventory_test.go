package peer

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestPeerSignOfLife_NeedsALongSilenceAtTheLeader(t *testing.T) {
	longAgo := time.Now().Add(-time.Hour)
	for _, tc := range []struct {
		name             string
		peer             raftfsm.PeerStatus
		isLeader, isLost bool
	}{
		{name: "reachable", peer: raftfsm.PeerStatus{Reachable: true, LastContact: longAgo}, isLeader: true},
		{name: "busy", peer: raftfsm.PeerStatus{Busy: true, LastContact: longAgo}, isLeader: true},
		{name: "heard recently", peer: raftfsm.PeerStatus{LastContact: time.Now()}, isLeader: true},
		{name: "asked on a follower"},
		{name: "silent", peer: raftfsm.PeerStatus{LastContact: longAgo}, isLeader: true, isLost: true},
	} {
		got := peerSignOfLife(raftfsm.Status{IsLeader: tc.isLeader, Peers: []raftfsm.PeerStatus{tc.peer}}, tc.peer.Member.ID.String(), time.Minute)
		if (got == "") != tc.isLost {
			t.Errorf("%s: got %q, want lost: %t", tc.name, got, tc.isLost)
		}
	}
}

func TestPrepareNode_KeepsOnlyTheOperatorsLabelsAndTaints(t *testing.T) {
	dedicated := corev1.Taint{Key: "dedicated", Value: "db", Effect: corev1.TaintEffectNoSchedule}
	old := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: "old", UID: "old", Labels: map[string]string{
			"disk": "ssd", "topology.tripod.dev/rack": "r1", corev1.LabelArchStable: "amd64", kubenode.PeerLabel: "1", "csi.example.com/node": "old",
		}},
		Spec: corev1.NodeSpec{Taints: []corev1.Taint{fencednode.Taint(), dedicated, {Key: corev1.TaintNodeUnreachable}}},
	}
	c, r := cluster{client: fake.NewSimpleClientset()}, replacement.Replacement{NewName: "new", Node: describeNode(old)}
	for range 2 {
		if _, err := c.prepareNode(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	got, err := c.newNode(t.Context(), r)
	if want := map[string]string{"disk": "ssd", "topology.tripod.dev/rack": "r1"}; err != nil || !reflect.DeepEqual(got.Labels, want) || !reflect.DeepEqual(got.Spec.Taints, []corev1.Taint{dedicated}) {
		t.Errorf("got %+v and %v, want the labels %v and the taint %v", got, err, want, dedicated)
	}
}

func TestDescribeCeph_RefusesAHostWhoseDaemonsRun(t *testing.T) {
	for _, layout := range []ceph.Layout{{Quorum: []string{"a"}}, {OSDs: []ceph.OSD{{Host: "a", Up: true}}}} {
		if _, err := describeCeph(layout, "a.example.com", "b"); !errors.Is(err, errNotLost) {
			t.Errorf("%+v: got %v, want %v", layout, err, errNotLost)
		}
	}
}

func TestChooseDisks_RepeatedRequestChangesNothing(t *testing.T) {
	c := replacement.Ceph{OSDs: []replacement.OSD{{MemoryBytes: 1 << 30}}}
	var results [2][]replacement.Disk
	for i := range results {
		if err := chooseDisks(&c, []string{"/dev/sdb", "/dev/sdc"}); err != nil {
			t.Fatal(err)
		}
		results[i] = c.NewDisks
	}
	if len(results[0]) != 2 || results[0][1].MemoryBytes != 1<<30 || !reflect.DeepEqual(results[0], results[1]) {
		t.Errorf("got %+v, want the same two disks twice", results)
	}
}

func TestChooseBackup_TakesTheNewestUndamagedCopyOfThePVC(t *testing.T) {
	set := func(id, uid string, outcome sitebackup.Outcome, damage map[string]string) sitebackup.SetInfo {
		saved := sitebackup.Volume{UID: uid, VolumeResult: sitebackup.VolumeResult{Outcome: outcome, Data: sitebackup.Data{Repository: "r"}}}
		return sitebackup.SetInfo{Set: sitebackup.Set{ID: id, Volumes: []sitebackup.Volume{saved}}, Damage: damage}
	}
	sets := []sitebackup.SetInfo{
		set("after the loss", "claim", sitebackup.Failed, nil), set("damaged", "claim", sitebackup.Saved, map[string]string{"r": "a pack is missing"}),
		set("of another PVC", "other", sitebackup.Saved, nil), set("good", "claim", sitebackup.Saved, nil), set("older", "claim", sitebackup.Saved, nil),
	}
	v := replacement.Volume{ClaimUID: "claim"}
	if chooseBackup(&v, sets[:3]); v.Set != "" || !strings.Contains(v.NoBackup, "damaged") {
		t.Errorf("got %+v, want no set, because of the damage", v)
	}
	if chooseBackup(&v, sets); v.Set != "good" || v.NoBackup != "" {
		t.Errorf("got %+v, want the set good", v)
	}
}

func TestRenewBackup_TakesAnOlderCopyOnlyAfterAConfirmation(t *testing.T) {
	set := func(id string, hour int64) sitebackup.SetInfo {
		saved := sitebackup.Volume{UID: "claim"}
		saved.Outcome, saved.Captured = sitebackup.Saved, time.Unix(3600*hour, 0)
		return sitebackup.SetInfo{Set: sitebackup.Set{ID: id, Volumes: []sitebackup.Volume{saved}}}
	}
	newer, confirmed, older := set("newer", 3), set("confirmed", 2), set("older", 1)
	for _, tc := range []struct {
		sets []sitebackup.SetInfo
		want string
	}{
		{[]sitebackup.SetInfo{confirmed, older}, "confirmed"},
		{[]sitebackup.SetInfo{newer}, "newer"},
		{[]sitebackup.SetInfo{older}, ""},
		{nil, ""},
	} {
		v := replacement.Volume{ClaimUID: "claim"}
		chooseBackup(&v, []sitebackup.SetInfo{confirmed})
		if changed := renewBackup(&v, tc.sets); v.Set != tc.want || changed != (tc.want != "confirmed") || (v.NoBackup == "") == (v.Set == "") {
			t.Errorf("got %+v and changed %t, want the set %q", v, changed, tc.want)
		}
	}
}

func TestStorageSection_LeavesOutTheOtherKeys(t *testing.T) {
	for file, want := range map[string]string{
		"password: secret\nstorage: {pools: [{name: fast}]}\n": "storage:\n  pools:\n  - name: fast\n",
		"password: secret\n": "",
	} {
		if got, err := storageSection([]byte(file)); err != nil || got != want {
			t.Errorf("%q: got %q and %v, want %q", file, got, err, want)
		}
	}
}
