package restorestate

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/store"
)

func TestKeepGeneratedValues_AddsButNeverOverwrites(t *testing.T) {
	const key, mark, whole = "/registry/secrets/shop/db", "tripod.dev/generated", `{"data.p":{}}`
	namespace := encodeObject(t, &corev1.Namespace{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Namespace"}})
	state := func(field, value, positions string) *store.Store {
		return newStoreWithValues(t, map[string][]byte{systemNamespaceKey: namespace, namespacePrefix + "shop": namespace,
			key: encodeObject(t, &corev1.Secret{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, Data: map[string][]byte{field: []byte(value)},
				ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db", Annotations: map[string]string{"tripod.dev/application": "shop", mark: positions}}})})
	}
	for name, c := range map[string]struct {
		restored, replaced *store.Store
		want               string
		kept, rolledBack   int
	}{
		"new key":         {state("q", "one", `{"data.q":{}}`), state("p", "two", whole), "two", 1, 0},
		"new application": {newStoreWithValues(t, map[string][]byte{systemNamespaceKey: namespace}), state("p", "two", whole), "two", 1, 0},
		"same value":      {state("p", "one", whole), state("p", "one", whole), "one", 0, 0},
		"changed value":   {state("p", "one", whole), state("p", "two", whole), "one", 0, 1},
		"given value":     {state("q", "one", ""), state("p", "two", ""), "", 0, 0},
		"new value in a file": {state("p", "a=one", `{"data.p":{"length":5,"spans":[[2,5]]}}`),
			state("p", "a=one b=two", `{"data.p":{"length":11,"spans":[[2,5],[8,11]]}}`), "a=one b=two", 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			kept, rolledBack, err := KeepGeneratedValues(t.Context(), c.restored, c.replaced, Keyring{})
			if err != nil || len(kept) != c.kept || len(rolledBack) != c.rolledBack {
				t.Errorf("got %q, %q, %v, want %d kept and %d rolled back", kept, rolledBack, err, c.kept, c.rolledBack)
			}
			got := &corev1.Secret{}
			if !(&storageCodec{}).get(t.Context(), c.restored, corev1.Resource("secrets"), key, got) || !hasKey(c.restored, namespacePrefix+"shop") {
				t.Fatal("the Secret or its namespace is missing")
			}
			if string(got.Data["p"]) != c.want || strings.Contains(got.Annotations[mark], "data.p") != (c.want != "") {
				t.Errorf("got %q with the annotations %v, want the generated value %q", got.Data["p"], got.Annotations, c.want)
			}
		})
	}
}
