package statefulset

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func recreate(s *appsv1.StatefulSet) {
	s.Spec.UpdateStrategy.Type = appsv1.RecreateStatefulSetStrategyType
}

// While an old pod exists, Recreate deletes exactly the old pods that are not terminating, and creates none. Without
// one, the set is managed like any other.
func TestRecreate_NeverMixesRevisions(t *testing.T) {
	property.Check(t, 500, func(r *rapid.T) {
		set := newSet(rapid.Int32Range(0, 4).Draw(r, "replicas"))
		if rapid.Bool().Draw(r, "parallel") {
			parallel(set)
		}
		var words []string
		for _, ordinal := range rapid.SliceOfDistinct(rapid.IntRange(0, 5), rapid.ID[int]).Draw(r, "ordinals") {
			revision := rapid.SampledFrom([]string{"", "", "old", "given-up"}).Draw(r, "revision")
			condition := rapid.SampledFrom([]string{"", "unready", "pending", "crashing", "going", "failed"}).Draw(r, "condition")
			words = append(words, fmt.Sprintf("%d:%s,%s", ordinal, revision, condition))
		}
		existing := parsePods(t, strings.Join(words, " "))
		rolling := observe(set, "old", "new", existing, now.Sub).decide()
		recreate(set)
		got := observe(set, "old", "new", existing, now.Sub).decide()

		old := slices.DeleteFunc(existing, func(p *corev1.Pod) bool { return revisionOf(p) == "new" })
		if len(old) == 0 {
			if show(got) != show(rolling) {
				r.Fatalf("got the plan %q without old pods, want %q", show(got), show(rolling))
			}
			return
		}
		deleted := slices.Clone(got.delete)
		for _, n := range got.condemn {
			deleted = append(deleted, n.pod)
		}
		want := slices.DeleteFunc(old, func(p *corev1.Pod) bool { return p.DeletionTimestamp != nil })
		byName := func(a, b *corev1.Pod) int { return strings.Compare(a.Name, b.Name) }
		slices.SortFunc(deleted, byName)
		slices.SortFunc(want, byName)
		if len(got.create) > 0 || !slices.Equal(deleted, want) {
			r.Fatalf("got the plan %q for the pods %q, want only the deletion of the old ones", show(got), words)
		}
	})
}

func TestDecide_UnknownStrategyReplacesNoPod(t *testing.T) {
	set := newSet(2)
	set.Spec.UpdateStrategy.Type = "OfALaterVersion"
	if got := show(observe(set, "old", "new", parsePods(t, "0:old 1:old"), now.Sub).decide()); got != "" {
		t.Errorf("got the plan %q, want none", got)
	}
}

func TestRecreate_ReportsProgress(t *testing.T) {
	set := newSet(2)
	recreate(set)
	for i, step := range []struct {
		name, current, pods string
		// want is the beginning of the condition, and since the step in which its status last changed.
		want  string
		since int
	}{
		{name: "first pods", current: "new", pods: "0"},
		{name: "never updated", current: "new", pods: "0 1"},
		{name: "update begins", current: "old", pods: "0:old 1:old", want: "True RecreateInProgress Waiting for the old", since: 2},
		{name: "old pods are gone", current: "old", pods: "0:pending", want: "True RecreateInProgress Waiting for the new", since: 2},
		{name: "update ends", current: "old", pods: "0 1", want: "False RecreateCompleted", since: 4},
		{name: "a pod fails later", current: "new", pods: "0 1:failed", want: "False RecreateCompleted", since: 4},
		{name: "rollback begins", current: "new", pods: "0:given-up,crashing", want: "True RecreateInProgress Waiting for the old", since: 6},
		{name: "rollback creates pods", current: "new", pods: "", want: "True RecreateInProgress Waiting for the new", since: 6},
		{name: "rollback ends", current: "new", pods: "0 1", want: "False RecreateCompleted", since: 8},
	} {
		s := observe(set, step.current, "new", parsePods(t, step.pods), now.Sub)
		status, _ := s.status()
		s.setRecreateProgress(&status, now.Add(time.Duration(i)*time.Second))
		set.Status = status
		if step.want == "" && len(status.Conditions) == 0 {
			continue
		}
		if step.want == "" || len(status.Conditions) != 1 {
			t.Fatalf("%s: got the conditions %v, want %q", step.name, status.Conditions, step.want)
		}
		c := status.Conditions[0]
		got, since := fmt.Sprintf("%s %s %s", c.Status, c.Reason, c.Message), int(c.LastTransitionTime.Sub(now).Seconds())
		if !strings.HasPrefix(got, step.want) || since != step.since {
			t.Errorf("%s: got %q since step %d, want %q since step %d", step.name, got, since, step.want, step.since)
		}
	}
}

func TestRecreate_DeletesAllPodsBeforeItCreatesOne(t *testing.T) {
	set := newSet(3)
	recreate(set)
	c := runtimetest.New(t, set)
	start(t, c)
	waitFor(t, c, "v1", 3)
	before := len(c.Actions())
	edit(t, c, image("v2"))
	waitFor(t, c, "v2", 3)
	var verbs []string
	for _, a := range c.Actions()[before:] {
		if a.Matches("create", "pods") || a.Matches("delete", "pods") {
			verbs = append(verbs, a.GetVerb())
		}
	}
	if got, want := slices.Compact(verbs), []string{"delete", "create"}; !slices.Equal(got, want) {
		t.Errorf("got the phases %v, want %v", got, want)
	}
	updated, err := c.AppsV1().StatefulSets("default").Get(t.Context(), "web", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if got := updated.Status.Conditions; len(got) != 1 || got[0].Reason != reasonRecreateCompleted {
		t.Errorf("got the conditions %v, want %s", got, reasonRecreateCompleted)
	}
}
