package runtime

import "k8s.io/client-go/tools/record"

// Notices is the former name of DedupRecorder.
//
// Deprecated: Use [DedupRecorder].
type Notices = DedupRecorder

// Say is the former name of Record.
//
// Deprecated: Use [DedupRecorder.Record].
func (n *DedupRecorder) Say(object Object, kind, reason, message string) bool {
	return n.Record(object, kind, reason, message)
}

// SayOf is the former name of RecordTopic.
//
// Deprecated: Use [DedupRecorder.RecordTopic].
func (n *DedupRecorder) SayOf(object Object, topic, kind, reason, message string) bool {
	return n.RecordTopic(object, topic, kind, reason, message)
}

// NewNotices is the former name of NewDedupRecorder.
//
// Deprecated: Use [NewDedupRecorder].
func NewNotices(events record.EventRecorder) *DedupRecorder { return NewDedupRecorder(events) }
