package env

import (
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestField_SpecHostIsTheNodeName(t *testing.T) {
	if got, err := Field(&v1.Pod{Spec: v1.PodSpec{NodeName: "n1"}}, "spec.host", Facts{}); got != "n1" || err != nil {
		t.Errorf("got %q and %v, want n1", got, err)
	}
}
