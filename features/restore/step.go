package restore

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
)

// Action is what a restore does with an object.
type Action string

// The values of Action.
const (
	Create Action = "create"
	Revert Action = "revert"
	// Keep leaves an existing object as it is, and Skip leaves a deleted object deleted.
	Keep Action = "keep"
	Skip Action = "skip"
	// Hold stores an imported object, which Cluster.Start creates.
	Hold Action = "hold"
	// Update copies an imported object again.
	Update Action = "update"
)

// Step is the part of a plan for one object.
type Step struct {
	Ref
	Action Action        `json:"action"`
	Fields []FieldChange `json:"fields,omitempty"`
	// Note explains the action. Warning says what the restore cannot bring back, and what to do about it.
	Note    string `json:"note,omitempty"`
	Warning string `json:"warning,omitempty"`
	// Done and Error are set by Cluster.Apply.
	Done  bool   `json:"done,omitempty"`
	Error string `json:"error,omitempty"`

	saved, live *object
	toCreate    *object
	// volume is reserved for the PVC before the PVC is created.
	volume *corev1.PersistentVolume
	// trashed is set if that volume has to be taken out of the trash.
	trashed *trashapi.Volume
	// isSavedVolume is true if the volume is the one in the snapshot, and its deletion can be undone.
	isSavedVolume bool
	// scaleTarget is the StatefulSet whose number of replicas makes it safe to write this autoscaler.
	scaleTarget *object
	allocation  allocation
	// movedTo, if set, replaces the phase of the object's kind.
	movedTo *phase
	// skips has the admission plugins whose decision the plan has made.
	skips []admissionskip.Plugin
	// restoredQuotas names the quotas that must not keep the object out. skipsQuotas is set once one of them has rejected it.
	restoredQuotas []string
	skipsQuotas    bool
	// rejection is the clause of Warning about a failed dry run, and changesByAPI the clause of Note about the last write.
	rejection, changesByAPI string
	// needsNamespaceWrite is set for a pod that Pod Security admits once the Namespace has been written.
	needsNamespaceWrite bool
}

// content returns the object that the step writes.
func (s *Step) content() *object {
	if s.Action == Create {
		return s.toCreate
	}
	return forUpdate(s.saved, s.live)
}

func (s *Step) writes() bool { return s.Action == Create || s.Action == Revert || s.Action == Update }

// changes reports whether the step creates its object, or gives a field another value.
func (s *Step) changes(path ...string) bool {
	return s.live == nil || !reflect.DeepEqual(field(s.saved, path...), field(s.live, path...))
}

func (s *Step) warn(format string, args ...any) {
	s.Warning = appendClause(s.Warning, fmt.Sprintf(format, args...))
}

func (s *Step) note(format string, args ...any) {
	s.Note = appendClause(s.Note, fmt.Sprintf(format, args...))
}

func removeClause(text, clause string) string {
	return strings.TrimPrefix(strings.Replace("; "+text, "; "+clause, "", 1), "; ")
}

// listPaths names the first fields of a list.
func listPaths(fields []FieldChange) string {
	var paths []string
	for _, f := range fields[:min(len(fields), maxPrintedFields)] {
		paths = append(paths, f.Path)
	}
	if len(fields) > maxPrintedFields {
		paths = append(paths, "and more")
	}
	return strings.Join(paths, ", ")
}

// appendClause adds a clause to a text that does not have it yet.
func appendClause(text, clause string) string {
	if strings.Contains(text, clause) {
		return text
	}
	return strings.TrimPrefix(text+"; "+clause, "; ")
}

// omit leaves the object as it is.
func (s *Step) omit(note string) {
	s.Action, s.Fields, s.toCreate, s.Note, s.Warning = Keep, nil, nil, note, ""
	if s.live == nil {
		s.Action = Skip
	}
}

// cancel leaves the object as it is, with a warning.
func (s *Step) cancel(format string, args ...any) {
	s.omit("")
	s.warn(format, args...)
}

// keepField leaves one field out of a reversion.
func (s *Step) keepField(path ...string) {
	s.saved = s.saved.DeepCopy()
	unstructured.RemoveNestedField(s.saved.Object, path...)
	copyField(s.saved, s.live, path...)
	if s.Fields = changedFields(forUpdate(s.saved, s.live), s.live); len(s.Fields) == 0 {
		s.Action = Keep
	}
}
