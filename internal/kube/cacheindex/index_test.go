package cacheindex

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
)

func newInformer() cache.SharedIndexInformer {
	return cache.NewSharedIndexInformer(nil, nil, 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func put(t testing.TB, informer cache.SharedIndexInformer, object any) {
	t.Helper()
	if err := informer.GetStore().Update(object); err != nil {
		t.Fatal(err)
	}
}

type generator struct{ *rand.Rand }

func (g generator) pick(values ...string) string { return values[g.IntN(len(values))] }

func (g generator) labels() labels.Set {
	if g.IntN(8) == 0 {
		return nil
	}
	set := labels.Set{}
	for range g.IntN(4) {
		set[g.pick("app", "example.com/tier", "pod-template-hash")] = g.pick("", "a", "bb")
	}
	return set
}

func (g generator) selector() *metav1.LabelSelector {
	s := &metav1.LabelSelector{MatchLabels: g.labels()}
	switch g.IntN(6) {
	case 0:
		return nil
	case 1, 2:
		operator := metav1.LabelSelectorOperator(g.pick("In", "NotIn"))
		s.MatchExpressions = []metav1.LabelSelectorRequirement{{Key: "app", Operator: operator, Values: []string{"a", "bb"}[g.IntN(2):]}}
	}
	return s
}

func expectSameAsScan[T metav1.Object](t *testing.T, informer cache.SharedIndexInformer, namespace string, found []T, matches func(T) bool) {
	t.Helper()
	var got, want []string
	for _, object := range found {
		got = append(got, cache.MetaObjectToName(object).String())
	}
	for _, item := range informer.GetStore().List() {
		if object := item.(T); object.GetNamespace() == namespace && matches(object) {
			want = append(want, cache.MetaObjectToName(object).String())
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestIndexes_EqualAScan(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 1))}
	pods, services, budgets := newInformer(), newInformer(), newInformer()
	byLabel, byOwner := must(ByLabel[*corev1.Pod](pods)), must(ByOwner[*corev1.Pod](pods))
	serviceIndex, budgetIndex := must(ServicesBySelector(services)), must(BudgetsBySelector(budgets))
	for range 1000 {
		meta := metav1.ObjectMeta{Namespace: g.pick("x", "y"), Name: strconv.Itoa(g.IntN(40)), Labels: g.labels()}
		meta.OwnerReferences = []metav1.OwnerReference{{UID: types.UID(g.pick("1", "2")), Controller: new(g.IntN(3) > 0)}}
		put(t, pods, &corev1.Pod{ObjectMeta: meta})
		put(t, services, &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{Selector: g.labels()}})
		put(t, budgets, &policyv1.PodDisruptionBudget{ObjectMeta: meta, Spec: policyv1.PodDisruptionBudgetSpec{Selector: g.selector()}})

		selector, before, after := must(metav1.LabelSelectorAsSelector(g.selector())), g.labels(), g.labels()
		owner := &metav1.ObjectMeta{Namespace: "x", UID: "1"}
		expectSameAsScan(t, pods, "x", byLabel.List("x", selector), func(p *corev1.Pod) bool { return selector.Matches(labels.Set(p.Labels)) })
		expectSameAsScan(t, pods, "x", byOwner.ControlledBy("x", "1"), func(p *corev1.Pod) bool { return metav1.IsControlledBy(p, owner) })
		expectSameAsScan(t, pods, "x", byOwner.Claimable(owner), func(p *corev1.Pod) bool {
			return metav1.IsControlledBy(p, owner) || metav1.GetControllerOf(p) == nil
		})
		expectSameAsScan(t, budgets, "x", budgetIndex.Selecting("x", after), func(b *policyv1.PodDisruptionBudget) bool {
			return must(metav1.LabelSelectorAsSelector(b.Spec.Selector)).Matches(after)
		})
		expectSameAsScan(t, services, "x", serviceIndex.Affected("x", before, after, false), func(s *corev1.Service) bool {
			selector := labels.SelectorFromSet(s.Spec.Selector)
			return s.Spec.Selector != nil && selector.Matches(after) != (before != nil && selector.Matches(before))
		})
	}
}

func TestLabels_AvoidsACommonLabel(t *testing.T) {
	pods := newInformer()
	index := must(ByLabel[*corev1.Pod](pods))
	for i := range 200 {
		put(t, pods, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "x", Name: strconv.Itoa(i), Labels: labels.Set{"app": "db", "shard": strconv.Itoa(i / 2)}}})
	}
	index.List("x", labels.Set{"app": "db", "shard": "1"}.AsSelector())
	if got := len(index.candidates("x", labels.Set{"app": "db", "shard": "2"}.AsSelector())); got != 2 {
		t.Errorf("got %d candidates, want 2", got)
	}
}

func TestLabels_ManyLabelsTakeOneEntry(t *testing.T) {
	pods := newInformer()
	index := must(ByLabel[*corev1.Pod](pods))
	many := labels.Set{"app": "db"}
	for i := range 200 {
		many[strconv.Itoa(i)] = "x"
	}
	put(t, pods, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "x", Name: "many", Labels: many}})
	put(t, pods, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "x", Name: "few", Labels: labels.Set{"app": "db"}}})
	if got := len(index.index.Values()); got != 2 {
		t.Errorf("got %d index entries, want 2", got)
	}
	for selector, want := range map[string]int{"app=db": 2, "7=x": 1, "app=web": 0} {
		if got := len(index.List("x", must(labels.Parse(selector)))); got != want {
			t.Errorf("%s: got %d pods, want %d", selector, got, want)
		}
	}
}
