package poweroff

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power"
)

func TestHost_TaintDoesNotProveThatItIsOff(t *testing.T) {
	node := &corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: machine.PoweredOffTaint}}}}
	for name, status := range map[string]machine.Status{
		"off":            {Power: machine.PowerOff},
		"booting":        {Power: machine.PowerOn},
		"silent BMC":     {Power: machine.PowerUnknown},
		"about to start": {Power: machine.PowerOff, Request: &machine.Request{Action: machine.ActionOn, Phase: machine.PoweringOn}},
	} {
		h := host{node: node, target: &power.Target{Machine: &machine.Machine{Status: status}}}
		if got, want := h.isKnownOff(), name == "off"; got != want {
			t.Errorf("%s: got known to be off=%t, want %t", name, got, want)
		}
	}
}
