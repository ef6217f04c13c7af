package health

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func minute(n int) time.Time { return time.Date(2027, 1, 1, 0, n, 0, 0, time.UTC) }

func TestTracker_SinceLastsUntilTheWarningClears(t *testing.T) {
	var tracker Tracker
	var changes []string
	tracker.Subscribe(func(c Change) {
		changes = append(changes, fmt.Sprintf("%d %s cleared=%t active=%d", c.Time.Minute(), c.Host, c.Cleared, len(tracker.Active())))
	})
	for now, step := range []struct {
		hosts     []string
		wantSince []int
	}{
		{[]string{"a", "a"}, []int{0, 0}},
		{[]string{"a", "b"}, []int{0, 1}},
		{[]string{"b"}, []int{1}},
		{[]string{"a", "b"}, []int{3, 1}},
	} {
		var warnings []Warning
		for _, host := range step.hosts {
			warnings = append(warnings, Newf(PeerLagging, host, "%d entries behind", now))
		}
		got := tracker.Update("group", minute(now), warnings)
		if !slices.EqualFunc(got, step.wantSince, func(w Warning, since int) bool { return w.Since.Equal(minute(since)) }) {
			t.Errorf("minute %d: got %v, want them since the minutes %v", now, got, step.wantSince)
		}
	}
	want := []string{"0 a cleared=false active=2", "1 b cleared=false active=2", "2 a cleared=true active=1", "3 a cleared=false active=2"}
	if !slices.Equal(changes, want) {
		t.Errorf("got the changes %q, want %q", changes, want)
	}
}

func TestTracker_OtherGroupsAndLateOrPartialResultsClearNothing(t *testing.T) {
	var tracker Tracker
	want := tracker.Update("slow", minute(5), FromMessages(CAExpiring, "", "soon"))
	tracker.Update("fast", minute(6), nil)
	tracker.Update("slow", minute(4), nil)
	tracker.WithSince("slow", minute(7), nil)
	if got := tracker.Active(); len(got) != 1 || !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTracker_KeepsTheSinceOfTheCheck(t *testing.T) {
	var tracker Tracker
	if got := tracker.Update("group", minute(9), []Warning{{Code: NodeNotReady, Since: minute(2)}}); !got[0].Since.Equal(minute(2)) {
		t.Errorf("got %v, want %v", got[0].Since, minute(2))
	}
}
