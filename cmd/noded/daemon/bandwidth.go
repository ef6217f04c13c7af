package daemon

import (
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/nodeagent/bandwidth"
)

// newShaper creates the component that enforces the bandwidth annotations of pods.
func (d *daemon) newShaper() (*bandwidth.Shaper, error) {
	return bandwidth.New(bandwidth.Config{Link: d.podNetwork.LinkOf, Other: d.podNetwork.Other, Warn: func(pod *v1.Pod, why string) {
		events := d.loadBalancers.events.NewRecorder(scheme.Scheme, v1.EventSource{Component: "noded", Host: d.node.Name})
		events.Event(pod, v1.EventTypeWarning, "NotEnforced", "This node cannot enforce the pod's bandwidth limits: "+why)
	}})
}
