package nodepower

import (
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestLastingProblems_GraceAndLimit(t *testing.T) {
	start := metav1.Now()
	broken := &machine.Machine{Status: machine.Status{Problem: "no answer", ProblemSince: &start}}
	machines := append(slices.Repeat([]*machine.Machine{broken}, 30), &machine.Machine{})
	if got := lastingProblems(machines, start.Add(time.Minute)); len(got) > 0 {
		t.Errorf("after one failed poll: got %q, want no warning", got)
	}
	got := lastingProblems(machines, start.Add(time.Hour))
	if len(got) != 11 || !strings.Contains(got[0], "no answer") || !strings.Contains(got[10], "20 more") {
		t.Errorf("got %q, want ten warnings and a count of the rest", got)
	}
}

func TestSubmit_RefusedRequestKeepsThePreviousOne(t *testing.T) {
	object, err := (&machine.Machine{ObjectMeta: metav1.ObjectMeta{Name: "new"}, Spec: machine.Spec{IPMI: &machine.IPMI{}}}).ToUnstructured()
	if err != nil {
		t.Fatal(err)
	}
	hosts := &power.Hosts{Machines: machine.Client{Dynamic: dynamicfake.NewSimpleDynamicClient(runtime.NewScheme(), object)}, Kube: fake.NewSimpleClientset()}
	m := &Manager{Hosts: func() (*power.Hosts, error) { return hosts, nil }}
	first, err := m.submit(t.Context(), powerapi.PowerRequest{Node: "new", Action: "on"})
	if err != nil {
		t.Fatal(err)
	}
	for want, request := range map[string]powerapi.PowerRequest{
		"no Machine": {Node: "other", Action: "on"},
		"no Node":    {Node: "new", Action: "off"},
		"not known":  {Node: "new", Action: "reset"},
		"too long":   {Node: "new", Action: "on", Reason: strings.Repeat("x", 300)},
	} {
		if _, err := m.submit(t.Context(), request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if _, err := m.submit(hostapi.ServingDryRun(t.Context()), powerapi.PowerRequest{Node: "new", Action: "on"}); err != nil {
		t.Errorf("dry run: got %v, want success", err)
	}
	if got, err := m.status(t.Context(), "new", true); err != nil || got.Request.ID != first.ID || !strings.Contains(got.Problem, "password is missing") {
		t.Errorf("got %+v, %v, want the first request and the missing password", got, err)
	}
}

func TestExplainMachine_WholeSentences(t *testing.T) {
	for want, m := range map[string]*machine.Machine{
		"The Machine has no power control.": {},
		"According to the last stored reading, the power is on (IPMI).": {
			Spec: machine.Spec{IPMI: &machine.IPMI{}}, Status: machine.Status{Method: "IPMI", Power: machine.PowerOn},
		},
	} {
		if got := explainMachine(m); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want it to begin with %q", got, want)
		}
	}
}
