package fastequal

import (
	"math/rand/v2"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/diff"
	"k8s.io/kubernetes/pkg/apis/core"
	"sigs.k8s.io/randfill"
)

// newFiller uses few distinct values, so that a value that is filled again is often equal.
func newFiller(seed int64) *randfill.Filler {
	return randfill.NewWithSeed(seed).NilChance(0.3).NumElements(0, 2).Funcs(
		func(s *string, c randfill.Continue) { *s = []string{"", "a"}[c.Intn(2)] },
		func(k *core.ResourceName, c randfill.Continue) { *k = []core.ResourceName{"a", "b"}[c.Intn(2)] },
		func(k *corev1.ResourceName, c randfill.Continue) { *k = []corev1.ResourceName{"a", "b"}[c.Intn(2)] },
		func(b *byte, c randfill.Continue) { *b = byte(c.Intn(2)) },
		func(q *resource.Quantity, c randfill.Continue) {
			*q = resource.MustParse([]string{"1Ki", "1024", "1k"}[c.Intn(3)])
		},
	)
}

// appendParts appends the addresses of value and of everything in it that can be set.
func appendParts(parts []reflect.Value, value reflect.Value) []reflect.Value {
	if !value.CanSet() {
		return parts
	}
	switch value.Kind() {
	case reflect.Pointer:
		parts = appendParts(parts, value.Elem())
	case reflect.Slice:
		for i := range value.Len() {
			parts = appendParts(parts, value.Index(i))
		}
	case reflect.Struct:
		for i := range value.NumField() {
			parts = appendParts(parts, value.Field(i))
		}
	}
	return append(parts, value.Addr())
}

func TestSemantic_MatchesUpstream(t *testing.T) {
	const seeds = 500
	for _, example := range []runtime.Object{&core.PodTemplate{}, &corev1.PodTemplate{}, &core.Secret{}, &corev1.ConfigMap{}} {
		equalPairs := 0
		for seed := range int64(seeds) {
			filler, a := newFiller(seed), example.DeepCopyObject()
			filler.Fill(a)
			b := a.DeepCopyObject()
			parts := appendParts(nil, reflect.ValueOf(b).Elem())
			filler.Fill(parts[rand.New(rand.NewPCG(uint64(seed), 0)).IntN(len(parts))].Interface())
			want := upstream.DeepEqual(a, b)
			if got := equality.Semantic.DeepEqual(a, b); got != want {
				t.Fatalf("%T, seed %d: got equal = %t, want %t:\n%s", a, seed, got, want, diff.Diff(a, b))
			}
			if want {
				equalPairs++
			}
		}
		if equalPairs < seeds/10 || equalPairs > seeds*9/10 {
			t.Errorf("%T: got %d equal pairs of %d, want at least a tenth of each outcome", example, equalPairs, seeds)
		}
	}
}

// equalValues looks for upstream's rules only at structs, and leaves interfaces to upstream.
func TestUpstream_HasRulesOnlyForStructsAndInterfaces(t *testing.T) {
	for goType := range upstream.Equalities {
		if kind := goType.Kind(); kind != reflect.Struct && kind != reflect.Interface {
			t.Errorf("got a rule for %s, which is a %s; want a struct or an interface", goType, kind)
		}
	}
}
