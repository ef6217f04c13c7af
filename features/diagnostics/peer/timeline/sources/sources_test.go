package sources

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// wantEntries compares each entry, as "kind|object|message|user", with a prefix.
func wantEntries(t *testing.T, entries []timeline.Entry, want ...string) {
	t.Helper()
	var got []string
	for _, e := range entries {
		got = append(got, strings.Join([]string{string(e.Kind), e.Object, e.Message, e.User}, "|"))
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got entries %q, want %q", got, want)
	}
}

func TestNodeEntries_LostFencedAndBack(t *testing.T) {
	node := func(ready corev1.ConditionStatus, boot string, taints ...corev1.Taint) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}, Spec: corev1.NodeSpec{Taints: taints}}
		n.Status.NodeInfo.BootID, n.Status.Conditions = boot, []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}
		return n
	}
	ready, fenced := node("True", "1"), node("Unknown", "1", fencednode.Taint())
	wantEntries(t, nodeEntries(fenced, fenced))
	wantEntries(t, nodeEntries(ready, node("False", "1")), "node|node n|The node became NotReady")
	wantEntries(t, nodeEntries(ready, fenced), "node|node n|The node was lost", "fencing|node n|The node was fenced")
	wantEntries(t, nodeEntries(fenced, node("True", "2")), "node|node n|The host rebooted", "node|node n|The node became Ready", "fencing|node n|The node is no longer")
}

func TestNodeEntries_RestoreRepeatsNoReboot(t *testing.T) {
	var before, after corev1.Node
	before.Status.NodeInfo.BootID, after.Status.NodeInfo.BootID = "1", "2"
	entries := nodeEntries(&before, &after)
	after.ResourceVersion = "1000000000"
	entries = append(entries, nodeEntries(&before, &after)...)
	wantEntries(t, timeline.Merge(map[string][]timeline.Entry{"a": entries}), "node|node |The host rebooted")
}

func TestPodEntries_EachKillAndEvictionOnce(t *testing.T) {
	oom := func(second int64) corev1.ContainerState {
		return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: "OOMKilled", FinishedAt: metav1.Unix(second, 0)}}
	}
	pod := func(last, current corev1.ContainerState) *corev1.Pod {
		p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "p"}, Spec: corev1.PodSpec{NodeName: "n"}}
		p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", LastTerminationState: last, State: current}}
		return p
	}
	toRow := func(p *corev1.Pod) *podtable.Row {
		raw, err := p.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		row, err := new(podtable.Table).NewRow(raw, podtable.Bytes(raw), 1)
		if err != nil {
			t.Fatal(err)
		}
		return row
	}
	update := func(before, after *corev1.Pod) []timeline.Entry { return rowEntries(toRow(before), toRow(after)) }
	var none corev1.ContainerState
	const killed = "oom|pod ns/p|Container c was OOM-killed on n"
	running, evicted := pod(none, none), pod(none, none)
	wantEntries(t, update(running, pod(none, oom(1))), killed)
	wantEntries(t, update(pod(none, oom(1)), pod(oom(1), none)))
	wantEntries(t, update(pod(oom(1), none), pod(oom(2), none)), killed)

	evicted.Status.Conditions = []corev1.PodCondition{{Type: corev1.DisruptionTarget, Status: "True", Reason: "Why", Message: "detail"}}
	wantEntries(t, update(running, evicted), "eviction|pod ns/p|The pod was evicted from n (Why)|")
	evicted.Status.Conditions[0].Reason = corev1.PodReasonTerminationByKubelet
	wantEntries(t, update(running, evicted), "eviction|pod ns/p|The pod was evicted from n (TerminationByKubelet)|")
	evicted.Status.Conditions[0].Message = "The node was low on resource: memory. detail"
	wantEntries(t, update(running, evicted), "eviction|pod ns/p|The pod was evicted from n (TerminationByKubelet): the node was low on memory|")
	wantEntries(t, update(evicted, evicted))
	if got := testing.AllocsPerRun(10, func() { podEntries(running, running) }); got != 0 {
		t.Errorf("got %v allocations for an ordinary update, want 0", got)
	}
}

func TestChangeEntries_OnlyEffectiveWritesByUsers(t *testing.T) {
	with := func(change func(*audit.Event)) []timeline.Entry {
		e := &audit.Event{Stage: audit.StageResponseComplete, Verb: "patch", User: authenticationv1.UserInfo{Username: "admin"},
			ObjectRef: &audit.ObjectReference{Resource: "deployments", Namespace: "shop", Name: "web"}, ResponseStatus: &metav1.Status{Code: 200}}
		change(e)
		return ChangeEntries(e)
	}
	wantEntries(t, with(func(e *audit.Event) { e.ObjectRef.Subresource = "scale" }), "change|deployments shop/web|Patched scale|admin")
	wantEntries(t, with(func(e *audit.Event) { e.ImpersonatedUser = &authenticationv1.UserInfo{Username: "deployer"} }), "change|deployments shop/web|Patched|admin as deployer")
	wantEntries(t, with(func(e *audit.Event) { e.RequestURI = "/x?fieldManager=dryRun=All" }), "change|")
	wantEntries(t, with(func(e *audit.Event) { e.User.Username = "system:serviceaccount:ci:deploy" }), "automation|")
	wantEntries(t, with(func(e *audit.Event) { e.RequestURI = "/x?dryRun=All" }))
	wantEntries(t, with(func(e *audit.Event) { e.Verb, e.RequestURI = "delete", "/x?dryRun=All" }), "change|")
	wantEntries(t, with(func(e *audit.Event) { e.Verb = "get" }))
	wantEntries(t, with(func(e *audit.Event) { e.ResponseStatus.Code = 403 }))
	wantEntries(t, with(func(e *audit.Event) { e.ObjectRef = nil }))
	wantEntries(t, with(func(e *audit.Event) { e.ObjectRef.Subresource = "status" }))
	wantEntries(t, with(func(e *audit.Event) { e.User.Groups = []string{"system:nodes"} }))
}

func TestRecordCommands_OnlySuccessfulWrites(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		recorder := timeline.NewRecorder(dir, slog.Default())
		defer recorder.Close()
		echoBody := func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			_, _ = w.Write(body)
		}
		mux := hostapi.NewMux(hostapi.AdminSocket, []hostapi.Handler{
			hostapi.HandleRaw(upgrade.CommandRoute, echoBody), hostapi.HandleRaw(peer.StatusRoute, echoBody),
			hostapi.HandleRaw(powerapi.PoweroffRoute, echoBody), hostapi.HandleRaw(membershipapi.CreateTokenRoute, echoBody),
			hostapi.HandleRaw(peer.StepDownRoute, http.NotFound),
		}, RecordCommands(recorder, "a"))
		for _, body := range []string{`{"dryRun":true}`, strings.Repeat("x", 100<<10)} {
			echo := httptest.NewRecorder()
			mux.ServeHTTP(echo, httptest.NewRequest("POST", "/v1/upgrade/pause", strings.NewReader(body)))
			if echo.Body.String() != body {
				t.Errorf("the handler got %d bytes, want %d", echo.Body.Len(), len(body))
			}
		}
		for path, method := range map[string]string{"/v1/status": "GET", "/v1/step-down": "POST", "/v1/poweroff": "POST", "/v1/token?secret=1": "POST"} {
			mux.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(method, path, nil))
		}
	})
	wantEntries(t, timeline.Read(dir).Entries, "command|peer a|Sent the command pause to the upgrade|", "command|peer a|Created a join token|")
}

func TestHealthHandler_SkipsBriefStartupWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		recorder := timeline.NewRecorder(dir, slog.Default())
		handle := HealthHandler(recorder)
		raise := func(code health.Code, host string, duration time.Duration) {
			handle(health.Change{Warning: health.New(code, host, "")})
			time.Sleep(duration)
			handle(health.Change{Warning: health.New(code, host, ""), Cleared: true})
		}
		raise(health.PeerNotServing, "starting", 20*time.Second)
		raise(health.PeerNotServing, "stuck", time.Minute)
		raise(health.QuorumLost, "", time.Second)
		recorder.Close()
		wantEntries(t, timeline.Read(dir).Entries, "health|stuck|", "health|stuck|peer-not-serving is no longer", "health|cluster|", "health|cluster|quorum-lost is no longer")
	})
}

func TestUpgradeEntry_Stages(t *testing.T) {
	hosts := slices.Repeat([]upgrade.Host{{Role: upgrade.Node, Name: "n"}}, 5000)
	for want, plan := range map[string]upgrade.Plan{
		"The upgrade started":                {Stage: upgrade.Preflight},
		"The upgrade reached step 1 of 5000": {Stage: upgrade.Install},
		"":                                   {Stage: upgrade.Install, At: 1},
		"The upgrade stopped and needs an operator": {Stage: upgrade.Install, At: 1, Stopped: []string{"apt failed"}},
		"The upgrade to 2 finished":                 {Stage: upgrade.Done, Request: upgrade.Request{To: "2"}},
		"The rollback was cancelled":                {Stage: upgrade.Done, Back: true, Notes: []string{upgrade.CancelledNote}},
	} {
		plan.ID, plan.Hosts = "id", hosts
		if got, ok := upgradeEntry(plan); got.Message != want || ok != (want != "") {
			t.Errorf("got %q, %t, want %q", got.Message, ok, want)
		}
	}
}

func TestHistogramWindow_ForgetsEarlierIntervals(t *testing.T) {
	histogram := NewAPILatency()
	window := histogramWindow{source: histogram}
	for _, millis := range []float64{2000, 10} {
		for range 95 {
			histogram.Observe(0.001)
		}
		for range 5 {
			histogram.Observe(millis / 1000)
		}
		if got := window.nextP99(); got < millis/1.4 || got > millis*1.4 {
			t.Errorf("got %v ms, want about %v", got, millis)
		}
	}
	if got := window.nextP99(); got != 0 {
		t.Errorf("got %v ms without requests, want 0", got)
	}
}

func TestClockJump_IgnoresSlewing(t *testing.T) {
	for jump, want := range map[time.Duration]string{5 * time.Second: "", time.Hour: "The clock jumped forward by 1h0m0s", -time.Hour: "The clock jumped back by 1h0m0s"} {
		if got := describeClockJump(time.Minute+jump, time.Minute); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// fixedRaft is a cluster with this ID, whose leader never changes.
type fixedRaft uint64

func (fixedRaft) Leader() (raftfsm.PeerID, uint64) { return 1, 2 }
func (fixedRaft) LeaderChanged() <-chan struct{}   { return nil }
func (fixedRaft) Members() []raftfsm.Member        { return []raftfsm.Member{{ID: 1, Name: "a"}} }
func (r fixedRaft) ClusterID() uint64              { return uint64(r) }

func TestPeerWatcher_ComparesWithThePreviousRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := PeerWatcher{Recorder: timeline.NewRecorder(dir, slog.Default()), Raft: fixedRaft(8), Identity: peer.Identity{Name: "a", Address: "192.0.2.2"}, Version: "2", StateDir: dir, Log: slog.Default()}
		w.save(runState{Release: "1", Address: "192.0.2.1", Cluster: 7, Running: true})
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			w.Run(ctx)
			cancel()
		}
		w.Recorder.Close()
		const election, stopped = "election|peer a|a is the leader in term 2", "peer|peer a|controld stopped"
		wantEntries(t, timeline.Read(dir).Entries, election, election, "peer|peer a|controld started with version 2; its previous run", stopped, "peer|peer a|controld started with version 2|", stopped,
			"upgrade|peer a|The version of controld changed from 1 to 2", "restore|cluster|", "address|peer a|")
	})
}
