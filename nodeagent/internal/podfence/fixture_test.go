package podfence

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

// A cleanup resets TCP connections, so the tests need a network namespace of their own.
func TestMain(m *testing.M) { nettest.Main(m) }

// fixture is a Manager with a fake Node and a fake Agent.
type fixture struct {
	t    *testing.T
	m    *Manager
	cfg  Config
	stop func()

	mu        sync.Mutex
	pods      map[types.UID]Pod
	status    agentapi.Status
	version   int
	workloads agentapi.Workloads
	calls     []string
	lingers   bool

	agentErr, assignedErr, releaseErr, quorumErr error
}

var leased = agentapi.Status{Lease: "first", MayStart: true, Armed: true, Exempt: []string{"daemon"}}

// newFixture has the fenced pod "db" and the exempt pod "daemon". Fencing is off.
func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, stop: func() {}, pods: map[types.UID]Pod{
		"db":     {Class: &podclass.Class{}, Desired: true},
		"daemon": {Class: &podclass.Class{Exempt: true, Reason: podclass.DaemonSet}, Desired: true},
	}}
	f.cfg = Config{
		StateDir: t.TempDir(), RuntimeDir: t.TempDir(), Node: f, Agent: f, CleanupTimeout: time.Hour, Logger: slog.New(slog.DiscardHandler),
		StartAgent:  func(context.Context) error { f.note("start agent"); return nil },
		CheckQuorum: func(context.Context) (err error) { f.with(func() { err = f.quorumErr }); return err },
		Sync:        func(context.Context) error { f.note("sync"); return errRefused },
		Reboot:      func() error { f.note("reboot"); return errors.New("not permitted") },
	}
	f.restart()
	return f
}

// newLeasedFixture has fencing on, and both pods may start.
func newLeasedFixture(t *testing.T) *fixture {
	f := newFixture(t)
	f.annotate(fencing.Enabled)
	f.setStatus(leased)
	f.wantStart("db", true)
	f.publish()
	return f
}

func (f *fixture) restart() {
	f.stop()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	m := New(f.cfg)
	wg.Go(func() { m.Run(ctx) })
	f.m, f.stop = m, func() { cancel(); wg.Wait() }
	f.t.Cleanup(f.stop)
}

func (f *fixture) reboot() {
	f.stop()
	f.cfg.RuntimeDir = f.t.TempDir()
	f.with(func() { f.status = agentapi.Status{} })
	f.restart()
}

func (f *fixture) with(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fixture) annotate(value string) {
	f.m.ObserveNode(&v1.Node{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{fencing.Annotation: value}}})
}

// setStatus returns when the Manager has acted on the status.
func (f *fixture) setStatus(status agentapi.Status) {
	var want int
	f.with(func() { f.version++; f.status, want = status, f.version })
	poll.Until(f.t, time.Minute, "the manager has the status", func() bool {
		f.m.mu.Lock()
		defer f.m.mu.Unlock()
		got, _ := strconv.Atoi(f.m.status.Version)
		return got >= want
	})
	f.publish()
}

func (f *fixture) loseLease() {
	f.setStatus(agentapi.Status{Cleanup: "first", Blocked: true, Exempt: leased.Exempt})
}

func (f *fixture) publish() {
	f.t.Helper()
	if _, _, err := f.m.publish(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
}

// listed returns a pod as the agent knows it.
func (f *fixture) listed(uid string) (pod agentapi.Pod) {
	f.with(func() {
		if i := slices.IndexFunc(f.workloads.Pods, func(p agentapi.Pod) bool { return p.UID == uid }); i >= 0 {
			pod = f.workloads.Pods[i]
		}
	})
	return pod
}

func (f *fixture) mount(uid types.UID, v discard.Volume) {
	f.with(func() {
		pod := f.pods[uid]
		pod.Volumes = []discard.Volume{v}
		f.pods[uid] = pod
	})
}

func podWithPVC(uid types.UID) *v1.Pod {
	return &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid}, Spec: v1.PodSpec{Volumes: []v1.Volume{{
		VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{}},
	}}}}
}

func (f *fixture) wantStart(uid types.UID, want bool) {
	f.t.Helper()
	checkErr := f.m.Check(f.t.Context(), podWithPVC(uid))
	_, end, err := f.m.BeginStart(f.t.Context(), podWithPVC(uid))
	end()
	if (checkErr == nil) != want || (err == nil) != want {
		f.t.Fatalf("pod %s: got the errors %v and %v, want a start: %v", uid, checkErr, err, want)
	}
}

func (f *fixture) note(call string) { f.with(func() { f.calls = append(f.calls, call) }) }

func (f *fixture) history() (calls []string) {
	f.with(func() { calls = slices.Clone(f.calls) })
	return calls
}

func (f *fixture) await(call string) {
	f.t.Helper()
	poll.Until(f.t, time.Minute, "the call "+call, func() bool { return slices.Contains(f.history(), call) })
}

func (f *fixture) Status(ctx context.Context, version string) (status agentapi.Status, err error) {
	for {
		f.with(func() { status, err = f.status, f.agentErr; status.Version = strconv.Itoa(f.version) })
		if err != nil {
			return agentapi.Status{}, err
		}
		if status.Version != version || !delay.Sleep(ctx, time.Millisecond) {
			return status, nil
		}
	}
}

func (f *fixture) SetWorkloads(ctx context.Context, w agentapi.Workloads) (agentapi.Status, error) {
	f.with(func() { f.workloads = w })
	return f.Status(ctx, "")
}

func (f *fixture) ReportCleanup(ctx context.Context, r agentapi.CleanupReport) (agentapi.Status, error) {
	switch {
	case r.Done:
		f.with(func() { f.version++; f.status.Cleanup, f.status.Blocked = "", false })
		f.note("open filter")
	case r.Problem != "":
		f.note("problem")
	default:
		f.note("thaw")
	}
	return f.Status(ctx, "")
}

func (f *fixture) Snapshot(context.Context) (s Snapshot, _ error) {
	f.with(func() {
		lingers := f.lingers
		s = Snapshot{Pods: maps.Clone(f.pods), Listed: true, Lingers: func(discard.Volume) bool { return lingers }}
	})
	return s, nil
}

func (f *fixture) CheckAssigned(context.Context, *v1.Pod) (err error) {
	f.with(func() { err = f.assignedErr })
	return err
}

func (f *fixture) ReleaseStorage(context.Context, []types.UID) (err error) {
	f.with(func() { err = f.releaseErr })
	f.note("release")
	return err
}

func (f *fixture) StopSandboxes(_ context.Context, uid types.UID) error {
	f.note("stop " + string(uid))
	return nil
}

func (f *fixture) Kill(uid types.UID) int    { f.note("kill " + string(uid)); return 0 }
func (f *fixture) Event(_, reason, _ string) { f.note(reason) }
func (f *fixture) Changed()                  {}
