package status

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
)

func TestManager_StalePodCausesNoSecondWrite(t *testing.T) {
	p, now := pod(v1.RestartPolicyAlways), time.Now()
	p.ResourceVersion = "7"
	c := fake.NewClientset(p)
	m := NewManager(c, slog.New(slog.DiscardHandler), nil)
	for i := range 3 {
		m.Set(p, Compute(Input{Pod: p, Now: now.Add(time.Duration(i) * time.Second)}))
		if err := m.Flush(t.Context(), p.UID); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(c.Actions()); n != 1 {
		t.Errorf("got %d writes, want 1", n)
	}
}

func TestManager_RestoresOverwrittenCondition(t *testing.T) {
	p, now := pod(v1.RestartPolicyAlways), time.Now().Truncate(time.Second)
	p.ResourceVersion, p.Status = "7", Compute(Input{Pod: p, Now: now})
	m := NewManager(fake.NewClientset(p), slog.New(slog.DiscardHandler), nil)
	m.Set(p, p.Status)

	overwritten, later := p.DeepCopy(), now.Add(time.Minute)
	overwritten.ResourceVersion = "8"
	SetCondition(&overwritten.Status, v1.PodCondition{Type: v1.PodScheduled, Status: v1.ConditionFalse}, now)
	m.Set(overwritten, Compute(Input{Pod: overwritten, Now: later}))
	for _, c := range m.want[p.UID].Status.Conditions {
		if c.LastTransitionTime.Time.Equal(later) != (c.Type == v1.PodScheduled) {
			t.Errorf("condition %s: got transition time %v, want a new time only for PodScheduled", c.Type, c.LastTransitionTime)
		}
	}
	if m.queue.Len() != 1 {
		t.Error("got no queued update, want one")
	}
}

func TestManager_UnchangedStatusKeepsItsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pod(v1.RestartPolicyAlways)
		c := fake.NewClientset(p)
		c.PrependReactor("patch", "pods", func(ktesting.Action) (bool, runtime.Object, error) { return true, nil, errors.New("refused") })
		m := NewManager(c, slog.New(slog.DiscardHandler), nil)
		go m.Run(t.Context())
		for range 60 {
			m.Set(p, Compute(Input{Pod: p, Now: time.Now()}))
			<-time.After(time.Second)
		}
		if got := len(c.Actions()); got < 6 || got > 12 {
			t.Errorf("got %d writes in a minute, want 6 to 12", got)
		}
	})
}

func TestManager_DelayedStatusesShareAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pod(v1.RestartPolicyAlways)
		p.ResourceVersion = "7"
		c := fake.NewClientset(p)
		m := NewManager(c, slog.New(slog.DiscardHandler), nil)
		go m.Run(t.Context())
		for _, step := range []struct {
			what         string
			delay, sleep time.Duration
			writes       int
		}{
			{"a delayed status waits", time.Second, time.Second / 2, 0},
			{"a second one does not extend the wait", time.Second, time.Second / 2, 1},
			{"the next one waits again", time.Second, time.Second / 2, 1},
			{"an urgent status ends the wait", 0, 0, 2},
		} {
			m.SetWithin(p, v1.PodStatus{Message: step.what}, step.delay)
			<-time.After(step.sleep)
			synctest.Wait()
			if got := len(c.Actions()); got != step.writes {
				t.Fatalf("%s: got %d writes, want %d", step.what, got, step.writes)
			}
		}
		<-time.After(time.Minute)
		if got := len(c.Actions()); got != 2 {
			t.Errorf("got %d writes after all delays, want 2", got)
		}
	})
}

// A status is often sent before the worker has seen the response to the previous one.
func TestManager_VersionBeforeTheLastWriteCausesNoSecondWrite(t *testing.T) {
	ready := v1.PodStatus{Message: "ready"}
	for name, c := range map[string]struct {
		stored  v1.PodStatus // by the write from version 8 to version 10
		version string       // of the pod that the worker sees next
		writes  int
	}{
		"older than the write":             {ready, "9", 1},
		"overwritten after the write":      {ready, "11", 2},
		"changed by another writer before": {v1.PodStatus{Message: "ready", Reason: "NodeLost"}, "9", 2},
		"of unknown age":                   {ready, "", 2},
	} {
		at := func(version string, st v1.PodStatus) *v1.Pod {
			p := pod(v1.RestartPolicyAlways)
			p.ResourceVersion, p.Status = version, st
			return p
		}
		client := fake.NewClientset()
		client.PrependReactor("patch", "pods", func(ktesting.Action) (bool, runtime.Object, error) { return true, at("10", c.stored), nil })
		m := NewManager(client, slog.New(slog.DiscardHandler), nil)
		for _, seen := range []*v1.Pod{at("8", v1.PodStatus{}), at(c.version, v1.PodStatus{Message: "running"})} {
			m.Set(seen, ready)
			if err := m.Flush(t.Context(), seen.UID); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(client.Actions()); got != c.writes {
			t.Errorf("%s: got %d writes, want %d", name, got, c.writes)
		}
	}
}
