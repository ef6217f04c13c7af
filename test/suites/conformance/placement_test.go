package main

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
)

func TestPlacements_RequirePodsOnlyOnTheNode(t *testing.T) {
	event := func(kind watch.EventType, uid types.UID, node, container string) watch.Event {
		return watch.Event{Type: kind, Object: &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid}, Spec: v1.PodSpec{NodeName: node},
			Status: v1.PodStatus{ContainerStatuses: []v1.ContainerStatus{{ContainerID: container}}}}}
	}
	created, started := event(watch.Added, "a", "", ""), event(watch.Modified, "a", "vm", "id")
	for name, c := range map[string]struct {
		events []watch.Event
		ran    int
		fails  bool
	}{
		"a pod ran and was deleted": {[]watch.Event{created, started, event(watch.Deleted, "a", "vm", "")}, 1, false},
		"no pod started":            {[]watch.Event{created, event(watch.Modified, "a", "vm", "")}, 0, true},
		"a new pod is elsewhere":    {[]watch.Event{created, started, event(watch.Added, "b", "host1", "")}, 1, true},
		"an older pod is elsewhere": {[]watch.Event{created, started, event(watch.Modified, "b", "host1", "id")}, 1, false},
	} {
		events := make(chan watch.Event, len(c.events))
		for _, e := range c.events {
			events <- e
		}
		close(events)
		if ran, err := checkPlacements(collectPlacements(events), "vm"); ran != c.ran || (err != nil) != c.fails {
			t.Errorf("%s: got %d pods and the error %v, want %d pods and failure = %t", name, ran, err, c.ran, c.fails)
		}
	}
}
