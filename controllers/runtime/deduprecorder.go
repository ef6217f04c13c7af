package runtime

import (
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"
)

// DedupRecorder records events. It remembers the last event of each object, so that an event is not repeated on every
// reconcile.
type DedupRecorder struct {
	events record.EventRecorder

	mu                 sync.Mutex
	lastEventsByObject map[types.UID]map[string]recordedEvent // by object, then by topic
}

type recordedEvent struct{ kind, reason, message string }

// NewDedupRecorder returns a DedupRecorder that writes to events.
func NewDedupRecorder(events record.EventRecorder) *DedupRecorder {
	return &DedupRecorder{events: events, lastEventsByObject: map[types.UID]map[string]recordedEvent{}}
}

// Object is an API object on which events can be recorded.
type Object interface {
	metav1.Object
	apiruntime.Object
}

// Record records an event unless it equals the object's last event, and reports whether it did.
func (n *DedupRecorder) Record(object Object, kind, reason, message string) bool {
	return n.RecordTopic(object, "", kind, reason, message)
}

// RecordTopic is like Record, but tracks the last event separately for each topic, such as each PVC of a pod.
func (n *DedupRecorder) RecordTopic(object Object, topic, kind, reason, message string) bool {
	n.mu.Lock()
	event := recordedEvent{kind, reason, message}
	if n.lastEventsByObject[object.GetUID()] == nil {
		n.lastEventsByObject[object.GetUID()] = map[string]recordedEvent{}
	}
	duplicate := n.lastEventsByObject[object.GetUID()][topic] == event
	n.lastEventsByObject[object.GetUID()][topic] = event
	n.mu.Unlock()
	if !duplicate {
		n.events.Event(object, kind, reason, message)
	}
	return !duplicate
}

// Warning returns the message of the object's last event if that was a warning, or "".
func (n *DedupRecorder) Warning(uid types.UID) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if last := n.lastEventsByObject[uid][""]; last.kind == corev1.EventTypeWarning {
		return last.message
	}
	return ""
}

// Forget discards the state of a deleted object.
func (n *DedupRecorder) Forget(uid types.UID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.lastEventsByObject, uid)
}
