package daemon

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

func TestNodeReport_IsDeclaredAndCached(t *testing.T) {
	const feature, key = "TripodNodeReport", "network.tripod.dev/node-report"
	if got := node.DeclaredFeatures(); !slices.Contains(got, feature) || !slices.IsSorted(got) {
		t.Errorf("got declared features %v, want a sorted list with %s", got, feature)
	}
	n := &v1.Node{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{key: "{}", "example.com/other": "x"}}}
	if n = nodefeed.Project(n); !maps.Equal(n.Annotations, map[string]string{key: "{}"}) {
		t.Errorf("got annotations %v, want only the report", n.Annotations)
	}
}

func TestReadyAfterDelay_StartsWhenFirstReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := false
		serves := readyAfterDelay(func() bool { return ready }, time.Minute)
		for i, step := range []struct{ ready, want bool }{{false, false}, {false, false}, {true, false}, {true, true}} {
			if ready = step.ready; serves() != step.want {
				t.Errorf("after %d minutes: got %v, want %v", i, !step.want, step.want)
			}
			<-time.After(time.Minute)
		}
	})
}

func TestViewIsCurrent_NeedsWritesAndTheFeed(t *testing.T) {
	for name, c := range map[string]struct {
		sinceWrite, feedOutage time.Duration
		slowHeartbeat, want    bool
	}{
		"healthy":                      {want: true},
		"failover":                     {sinceWrite: 11 * time.Second, feedOutage: 20 * time.Second, want: true},
		"partition with the peer":      {sinceWrite: 30 * time.Second},
		"peer accepts only heartbeats": {feedOutage: 30 * time.Second},
		"slow heartbeats":              {sinceWrite: 30 * time.Second, feedOutage: 30 * time.Second, slowHeartbeat: true, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var tracker apiWriteTracker
			tracker.lastWrite.Store(new(time.Now().Add(-c.sinceWrite)))
			if got := tracker.viewIsCurrent(c.feedOutage, c.slowHeartbeat); got != c.want {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

type forwardingState struct{ rules, routes, podsConfirmed bool }

func (s forwardingState) Routed() bool { return s.routes }

func (s forwardingState) Status() []dataplane.Status {
	if !s.rules {
		return nil
	}
	return []dataplane.Status{{State: dataplane.Done}}
}

func TestCanForward_NeedsRulesRoutesAndCurrentPods(t *testing.T) {
	for _, c := range []struct {
		state forwardingState
		want  bool
	}{
		{state: forwardingState{rules: true, routes: true, podsConfirmed: true}, want: true},
		{state: forwardingState{routes: true, podsConfirmed: true}},
		{state: forwardingState{rules: true, podsConfirmed: true}},
		{state: forwardingState{rules: true, routes: true}},
	} {
		b := loadBalancers{dataplane: c.state, podNetwork: c.state, startup: newStartup(func() bool { return c.state.podsConfirmed })}
		if got := b.canForward(); got != c.want {
			t.Errorf("%+v: got %t, want %t", c.state, got, c.want)
		}
	}
}

func TestStartup_EndsOnceAndWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		complete := true
		finished, stuck := newStartup(func() bool { return complete }), newStartup(func() bool { return false })
		finished.inProgress()
		complete = false
		if finished.inProgress() || !stuck.inProgress() {
			t.Errorf("got in progress %t and %t, want false and true", finished.inProgress(), stuck.inProgress())
		}
		<-time.After(maxStartup)
		if stuck.inProgress() {
			t.Error("got a start that is in progress after its limit")
		}
	})
}
