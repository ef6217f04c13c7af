package addresspool

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic/fake"
)

func TestEnsureDefault_NeverChangesAnExistingPool(t *testing.T) {
	client := fake.NewSimpleDynamicClient(runtime.NewScheme())
	for _, step := range []struct {
		addresses      string
		created, fails bool
	}{
		{"192.0.2.7 192.0.2.16/30", true, false},
		{"192.0.2.7", false, true},
		{"192.0.2.16-192.0.2.19 192.0.2.7", false, false},
	} {
		if created, err := EnsureDefault(t.Context(), client, strings.Fields(step.addresses)); created != step.created || (err != nil) != step.fails {
			t.Errorf("got %t, %v; want %+v", created, err, step)
		}
	}
}
