package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func newConnectedManager(t *testing.T, c connection) *Manager {
	m := New(&feature.Peer{Log: slog.New(slog.DiscardHandler)}, secretstoretest.New(t))
	c.version.Key = connectionKey
	if err := m.save(t.Context(), &c); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestRevokeOrphans_NeedsTwoRefreshesAndTheOwnership(t *testing.T) {
	for cluster, want := range map[types.UID]int{"owner": 1, "former-owner": 0} {
		calls := fakeprogram.Install(t, "ceph", `
*"auth ls"*) echo '{"auth_dump": [{"entity": "client.tripod.v.one.gone"}, {"entity": "client.tripod.v.two.present"}]}';;
*"dump tripod/owner"*) printf %s '{"tripod/owner": "{\"cluster\": \"owner\"}"}';;
*"dump tripod/volumes/"*) printf %s '{"tripod/volumes/v": "{\"pool\": \"replicated\"}"}';;
*dump*) echo '{}';;
*json) echo '[]';;`)
		a := attacher{orphans: map[ceph.Attachment]bool{}, kube: fake.NewSimpleClientset(
			&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "present"}}, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: cluster}},
		)}
		for refresh := range 2 {
			err := a.revokeOrphans(t.Context(), connection{BlockPool: cephapi.Replicated})
			if got := calls(); err != nil || strings.Count(got, "auth caps") != want*refresh || strings.Contains(got, "present") {
				t.Errorf("%s, refresh %d: got error %v and these calls, want %d revocations:\n%s", cluster, refresh, err, want*refresh, got)
			}
		}
	}
}

func TestRenewBlocks_ReplacesCephsEntryWhenItEnds(t *testing.T) {
	// The entry has ended, and Ceph removes it after it has been listed twice.
	calls := fakeprogram.Install(t, "ceph", `
*"auth ls"*) echo '{"auth_dump": [{"entity": "client.tripod.v.one.a", "caps": {"mon": "allow r"}}]}';;
*"dump tripod/clients/"*) echo '{"tripod/clients/v.one.a/192.0.2.1:0/1": ""}';;
*"osd dump"*) [ -e "$0.twice" ] && echo '{}' && exit
  [ -e "$0.once" ] && : >"$0.twice"; : >"$0.once"
  echo '{"blocklist": {"192.0.2.1:0/1": "2020-01-02T03:04:05.678901+0100"}}';;`)
	a := attacher{Manager: newConnectedManager(t, connection{}), queue: workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[attacherTask]())}
	var worker sync.WaitGroup
	defer worker.Wait()
	defer a.queue.ShutDown()
	a.queue.Add(attacherTask{blocklist: true})
	worker.Go(func() {
		for a.runNext(t.Context()) {
		}
	})
	poll.Until(t, 30*time.Second, "a lasting entry", func() bool { return strings.Contains(calls(), "blocklist add 192.0.2.1:0/1 315360000") })
}

func TestCleanUp_LogsAFailure(t *testing.T) {
	fakeprogram.Install(t, "ceph", "*) exit 1;;")
	var log strings.Builder
	a := attacher{Manager: New(&feature.Peer{Log: slog.New(slog.NewTextHandler(&log, nil))}, nil)}
	a.cleanUp(t.Context(), connection{}, "cannot remove", a.removeOldCaptures)
	wantText(t, "log", log.String(), "exited with code 1")
}

func TestMayStop_DistinguishesAFailureFromARefusal(t *testing.T) {
	for code, want := range map[string]bool{"1": true, "16": false} {
		fakeprogram.Install(t, "ceph", `*"node ls"*) echo '{"mon": {"a": ["a"]}}';; *) exit `+code+";;")
		if err := (connection{}).mayStop(t.Context(), "a"); err == nil || errors.Is(err, operation.ErrNoCephAnswer) != want {
			t.Errorf("exit code %s: got %v, want an error with ErrNoCephAnswer=%t", code, err, want)
		}
	}
}

func TestMayStop_CountsAStoppedOSDBeforeCephsStatisticsDo(t *testing.T) {
	for name, c := range map[string]struct {
		up   int
		runs bool
		want string
	}{
		"running":             {up: 1, runs: true},
		"marked down":         {up: 0, want: "too few current copies"},
		"not yet marked down": {up: 1, want: "the disks [1] do not answer"},
	} {
		// OSD 3 has no data anymore. The statistics place all data on the others, of which one may stop.
		running := fakeDaemon(t, true)
		osds := []string{osdJSON(0, 1, running), osdJSON(1, c.up, fakeDaemon(t, c.runs)), osdJSON(2, 1, running), osdJSON(3, 0, running)}
		fakeprogram.Install(t, "ceph", `
*"node ls"*) echo '{"osd": {"a": [0], "b": [1], "c": [2], "d": [3]}}';;
*"osd dump"*) echo '{"osds": [`+strings.Join(osds, ",")+`]}';;
*ok-to-stop*[012]*[012]*) exit 16;;`)
		wantText(t, name, errorText((connection{}).mayStop(t.Context(), "a")), c.want)
	}
}

func TestMayStop_CountsAStoppedMonitorBeforeTheElection(t *testing.T) {
	for runs, want := range map[bool]string{true: "", false: "only 1 of Ceph's 3 monitors would answer"} {
		var monitors []string
		for name, address := range map[string]netip.AddrPort{"a": fakeDaemon(t, true), "b": fakeDaemon(t, true), "c": fakeDaemon(t, runs)} {
			monitors = append(monitors, fmt.Sprintf(`{"name": %q, "public_addrs": {"addrvec": [{"type": "v2", "addr": "%s"}]}}`, name, address))
		}
		fakeprogram.Install(t, "ceph", `*"node ls"*) echo '{"mon": {"a": ["a"]}}';; *"mon dump"*) echo '{"mons": [`+strings.Join(monitors, ",")+`]}';;`)
		wantText(t, fmt.Sprint("c runs: ", runs), errorText((connection{}).mayStop(t.Context(), "a")), want)
	}
}

func TestMarkDead_OverridesTheObjectionOfCeph18(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", `*--yes-i-really-mean-it) ;; *) exit 1;;`)
	if err := (ceph.Client{}).MarkDead(t.Context(), ceph.Daemons{MDS: map[string][]string{"a": {"a"}}}, "a"); err != nil {
		t.Errorf("got %v after these calls, want success:\n%s", err, calls())
	}
}

type failingSnapshots struct{ ceph.Volumes }

func (failingSnapshots) CreateSnapshot(context.Context, ceph.Snapshot) error { return context.Canceled }
func (failingSnapshots) DeleteCapture(context.Context, ceph.Snapshot) error  { return nil }

func TestEndJob_KeepsTheRecordAfterAFailedSnapshot(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", `*"auth ls"* | *dump*) echo '{}';; *json) echo '[]';;`)
	m := New(&feature.Peer{Log: slog.New(slog.DiscardHandler)}, nil)
	v := &jobVolume{
		node: "n1", handle: "replicated/v", name: "v", capture: "backup-one", volumes: failingSnapshots{},
		record: ceph.VolumeRecord{Pool: cephapi.Replicated}, connection: connection{BlockPool: cephapi.Replicated},
	}
	v.ctx, v.cancel = context.WithCancel(hostapi.WithCallingNode(t.Context(), "n1"))
	m.jobs.add(v)
	err := m.snapshotForJob(v.ctx, cephapi.JobSnapshotRequest{Handle: v.handle})
	if m.endJob(v); !errors.Is(err, context.Canceled) || calls() != "" {
		t.Errorf("got error %v and the calls %q, want the snapshot's error and no call that removes the record", err, calls())
	}
}

func TestRefresh_RemovesAbandonedCopiesAndCapturesOnlyAsTheOwner(t *testing.T) {
	for cluster, want := range map[types.UID]bool{"owner": true, "former-owner": false} {
		calls := fakeprogram.Install(t, "ceph", `
*"dump tripod/owner"*) printf %s '{"tripod/owner": "{\"cluster\": \"owner\"}"}';;
*"dump tripod/captures/"*) printf %s '{"tripod/captures/backup-a": "{\"pool\": \"shared\", \"volume\": \"v\"}"}';;
*"dump tripod/copies/"*) echo '{"tripod/copies/v.partial-a/192.0.2.1:0/1": ""}';;
*"subvolume ls"*) echo '[{"name": "v"}, {"name": "v.partial-a"}]';;
*json) echo '{}';;`)
		kube := fake.NewSimpleClientset(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: cluster}})
		m := newConnectedManager(t, connection{FileSystem: "fs"})
		m.API = fakeAPI{kube: kube}
		a := attacher{Manager: m, kube: kube, queue: workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[attacherTask]())}
		a.queue.Add(attacherTask{})
		for a.queue.Len() > 0 {
			a.runNext(t.Context())
		}
		a.queue.ShutDown()
		for _, call := range []string{"blocklist add 192.0.2.1:0/1 600", "subvolume rm fs v.partial-a ", "rm tripod/captures/backup-a"} {
			if got := calls(); strings.Contains(got, call) != want {
				t.Errorf("%s: got these calls, want %q among them: %t\n%s", cluster, call, want, got)
			}
		}
	}
}

func TestShortEntry_IsNeverRemovedAndDelaysOnlyTheNextNode(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", `
*"auth ls"*) echo '{"auth_dump": [{"entity": "client.tripod.v.one.a"}]}';;
*"dump tripod/clients/"*) echo '{"tripod/clients/v.one.a/192.0.2.1:0/1": ""}';;
*"osd dump"*) echo '{"blocklist": {"192.0.2.1:0/1": "`+time.Now().UTC().Add(time.Hour).Format("2006-01-02T15:04:05")+`+0000"}}';;`)
	c := connection{FileSystem: "fs"}
	if err := c.revokeVolume(t.Context(), "a", cephapi.Shared, "v"); err != nil {
		t.Errorf("detach: got %v, want success", err)
	}
	if err := c.fileSystem().Revoke(t.Context(), "v", ceph.AnyAttachment); !errors.Is(err, ceph.ErrShortBlock) {
		t.Errorf("attach: got %v, want ErrShortBlock", err)
	}
	if got := calls(); strings.Contains(got, "blocklist rm") {
		t.Errorf("got these calls, want no removal from the blocklist:\n%s", got)
	}
}
