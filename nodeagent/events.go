package nodeagent

import (
	"cmp"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/probes"
)

// component is who tells the events. Kubernetes' own name for the node's
// agent, so that what looks for a pod's events by their source finds them.
const component = "kubelet"

func (a *Agent) startEvents() (stop func()) {
	b := record.NewBroadcaster()
	b.StartRecordingToSink(&typedcore.EventSinkImpl{Interface: a.cfg.Client.CoreV1().Events("")})
	a.events = b.NewRecorder(scheme.Scheme, v1.EventSource{Component: component, Host: a.cfg.NodeName})
	return b.Shutdown
}

func (a *Agent) event(pod *v1.Pod, kind, reason, message string) {
	if pod == nil {
		return
	}
	if pods.Static(pod) { // kubectl describe looks for them by the UID that the API has
		pod = cmp.Or(a.mirrorOf(pod.UID), pod)
	}
	a.events.Event(pod, kind, reason, message)
}

func (a *Agent) probed(pod *v1.Pod, k probes.Kind, r probes.Result, message string) {
	reason, what := "Unhealthy", "failed"
	switch r {
	case probes.Warning:
		reason, what = "ProbeWarning", "warning"
	case probes.Unknown:
		what = "errored and resulted in unknown state"
	}
	a.event(pod, v1.EventTypeWarning, reason, k.String()+" probe "+what+": "+message)
}

func (a *Agent) imported(string, []string) {
	a.everyWorker((*worker).imagesArrived)
	a.node.Kick()
}

// ImageProblems describes the image archives that cannot be imported.
func (a *Agent) ImageProblems() []string { return a.importer.Problems() }

func (a *Agent) importFailed(path string, err error) {
	a.events.Event(a.node.Ref(), v1.EventTypeWarning, "ImageImportFailed", "image archive "+path+" was not imported, "+err.Error())
}
