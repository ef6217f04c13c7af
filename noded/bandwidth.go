package noded

import (
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/nodeagent/bandwidth"
)

// shaper makes the part of pods that holds them to their bandwidth annotations.
func (d *daemon) shaper() (*bandwidth.Shaper, error) {
	return bandwidth.New(bandwidth.Config{Link: d.net.LinkOf, Other: d.net.Other, Warn: func(pod *v1.Pod, why string) {
		events := d.events.NewRecorder(scheme.Scheme, v1.EventSource{Component: "noded", Host: d.name})
		events.Event(pod, v1.EventTypeWarning, "NotEnforced", "This node does not limit the pod's bandwidth as it asks: "+why)
	}})
}
