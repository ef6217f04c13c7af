package parts

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// fakePart is a Part that records its calls.
type fakePart struct {
	name        string
	failingCall string // the call that fails
	pods        []types.UID
	callLog     *[]string
}

func (g fakePart) recordCall(call string) error {
	*g.callLog = append(*g.callLog, g.name+" "+call)
	if g.failingCall == call {
		return errors.New(g.name + " fails")
	}
	return nil
}

func (g fakePart) Prepare(context.Context, *v1.Pod) error { return g.recordCall("prepare") }

func (g fakePart) Container(context.Context, *v1.Pod, *v1.Container, func(string) (string, bool)) (ContainerEdits, error) {
	return ContainerEdits{Mounts: []*runtimeapi.Mount{{HostPath: g.name}}, CDI: []string{g.name}, Annotations: map[string]string{g.name: "yes"}}, g.recordCall("container")
}

func (g fakePart) Release(context.Context, types.UID) error { return g.recordCall("release") }
func (g fakePart) Pods() []types.UID                        { return g.pods }

func TestList_CombinesParts(t *testing.T) {
	var log []string
	a, b := fakePart{name: "a", pods: []types.UID{"2", "1"}, callLog: &log}, fakePart{name: "b", pods: []types.UID{"2", "3"}, callLog: &log}
	l, ctx := List{a, b}, context.Background()
	edits, err := l.Container(ctx, nil, nil, nil)
	if err != nil || len(edits.Mounts) != 2 || edits.Mounts[0].HostPath != "a" || !slices.Equal(edits.CDI, []string{"a", "b"}) || edits.Annotations["a"]+edits.Annotations["b"] != "yesyes" {
		t.Errorf("got %v and %v, want the edits of a and b", edits, err)
	}
	if got := l.Pods(); !slices.Equal(got, []types.UID{"1", "2", "3"}) {
		t.Errorf("got pods %v, want 1, 2 and 3", got)
	}
	log = nil
	if err := errors.Join(l.Prepare(ctx, nil), l.Release(ctx, "1")); err != nil {
		t.Error(err)
	}
	if got := strings.Join(log, ", "); got != "a prepare, b prepare, b release, a release" {
		t.Errorf("got calls %q, want prepare in order and release in reverse order", got)
	}
}

// A failed Prepare skips the later parts. A failed Release does not skip the other parts.
func TestList_FailureStopsPrepareButNotRelease(t *testing.T) {
	var log []string
	a, b := fakePart{name: "a", failingCall: "prepare", callLog: &log}, fakePart{name: "b", failingCall: "release", callLog: &log}
	l, ctx := List{a, b}, context.Background()
	if l.Prepare(ctx, nil) == nil || l.Release(ctx, "1") == nil {
		t.Error("got no error from Prepare or Release, want errors from both")
	}
	if got := strings.Join(log, ", "); got != "a prepare, b release, a release" {
		t.Errorf("got calls %q, want only a prepared and both released", got)
	}
}
