package nodeagent

import (
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

func TestStatusDelay_OnlyOrdinaryProgressWaits(t *testing.T) {
	type step = func(*status.Input)
	sandbox := func(in *status.Input) {
		in.Observed.Sandboxes = []pods.Sandbox{{ID: "s", Ready: true, IPs: []string{"10.0.0.2"}}}
	}
	running := func(in *status.Input) {
		sandbox(in)
		in.Observed.Containers = []pods.Container{{ID: "1", SandboxID: "s", Name: "c", State: pods.Running}}
	}
	probed := func(ready bool) step {
		return func(in *status.Input) { in.Probes = map[string]status.Readiness{"1": {Started: true, Ready: ready}} }
	}
	exited := func(code int32, done bool) step {
		return func(in *status.Input) {
			in.Observed.Containers[0].State, in.Observed.Containers[0].ExitCode, in.Done = pods.Exited, code, done
		}
	}
	sent := func(in *status.Input) { in.Pod.Status = status.Compute(*in) }
	deleted := func(in *status.Input) { in.Pod.DeletionTimestamp, in.Pod.Generation = new(metav1.Now()), 2 }
	gated := func(in *status.Input) { in.Pod.Spec.ReadinessGates = []v1.PodReadinessGate{{ConditionType: "gate"}} }
	for name, c := range map[string]struct {
		steps []step
		want  time.Duration
	}{
		"accepted":             {nil, progressDelay},
		"has an IP":            {[]step{sandbox}, progressDelay},
		"has an IP late":       {[]step{sent, sandbox}, laterProgressDelay},
		"has a needed IP late": {[]step{gated, sent, sandbox}, 0},
		"running late":         {[]step{sent, running}, firstProbeDelay},
		"has a needed IP":      {[]step{gated, sandbox}, 0},
		"has lost its IP":      {[]step{sandbox, sent, func(in *status.Input) { in.Observed.Sandboxes = nil }}, 0},
		"running":              {[]step{running}, firstProbeDelay},
		"ready":                {[]step{running, probed(true)}, 0},
		"ready but for a gate": {[]step{gated, sandbox, sent, running, probed(true)}, 0},
		"no longer ready":      {[]step{running, probed(true), sent, probed(false)}, 0},
		"crashed":              {[]step{running, exited(1, false)}, 0},
		"succeeded":            {[]step{running, exited(0, true)}, 0},
		"evicted":              {[]step{running, func(in *status.Input) { in.Stop = &pods.Stop{Reason: "Evicted"} }}, 0},
		"has no image":         {[]step{func(in *status.Input) { in.Waiting = map[string]pods.Hold{"c": {Reason: "ErrImagePull"}} }}, 0},
		"has a deadline":       {[]step{func(in *status.Input) { in.Pod.Spec.ActiveDeadlineSeconds = new(int64(5)) }}, 0},
		"deleted":              {[]step{running, probed(true), sent, deleted}, progressDelay},
		"deleted and unready":  {[]step{running, probed(true), sent, deleted, probed(false)}, 0},
		"deleted and stopped":  {[]step{running, sent, deleted, exited(0, true)}, 0},
	} {
		in := status.Input{Now: time.Now(), Pod: &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{{Name: "c"}}}, Status: v1.PodStatus{Phase: v1.PodPending}}}
		for _, apply := range c.steps {
			apply(&in)
		}
		if got := statusDelay(in.Pod, new(status.Compute(in)), func(p *v1.Pod) bool { return len(p.Spec.ReadinessGates) > 0 }); got != c.want {
			t.Errorf("%s: got a delay of %v, want %v", name, got, c.want)
		}
	}
}

func TestWorker_FinishedPodKeepsAnIPThatWasNeverSent(t *testing.T) {
	const address = "10.0.0.2"
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	p.Spec.RestartPolicy, p.Status.Phase = v1.RestartPolicyNever, v1.PodPending
	n.watch.onPodAddedOrChanged(p)
	w, in := n.workers.get(p.UID), pods.Input{Pod: p}

	in.Sandboxes = []pods.Sandbox{{ID: "s", Ready: true, IPs: []string{address}}}
	w.publish(p, in, pods.Decision{}, status.Resize{})
	in.Sandboxes = []pods.Sandbox{{ID: "s"}}
	in.Containers = []pods.Container{{ID: "1", SandboxID: "s", Name: "a", State: pods.Exited}}
	w.publish(p, in, pods.Decision{Done: true}, status.Resize{})
	if got := n.workers.pods.get(p.UID).Status; got.Phase != v1.PodSucceeded || got.PodIP != address {
		t.Errorf("got the phase %s and the IP %q, want Succeeded and %s", got.Phase, got.PodIP, address)
	}
}

func TestNeedsIPEarly_IfOthersUseTheIPOfAnUnreadyPod(t *testing.T) {
	meta := func(app string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Namespace: "n", Name: app, Labels: map[string]string{"app": app}}
	}
	factory := informers.NewSharedInformerFactory(fake.NewClientset(
		&v1.Service{ObjectMeta: meta("web"), Spec: v1.ServiceSpec{Selector: meta("web").Labels}},
		&v1.Service{ObjectMeta: meta("db"), Spec: v1.ServiceSpec{Selector: meta("db").Labels, PublishNotReadyAddresses: true}},
	), 0)
	policies := false
	cfg := Config{Services: factory.Core().V1().Services(), PoliciesPossible: func() bool { return policies }}
	check := func(what, app string, spec v1.PodSpec, want bool) {
		t.Helper()
		if got := cfg.needsIPEarly(&v1.Pod{ObjectMeta: meta(app), Spec: spec}); got != want {
			t.Errorf("%s: got %t, want %t", what, got, want)
		}
	}
	check("unknown Services", "web", v1.PodSpec{}, true)
	factory.Start(t.Context().Done())
	factory.WaitForCacheSync(t.Context().Done())
	check("an ordinary Service", "web", v1.PodSpec{}, false)
	check("publishNotReadyAddresses", "db", v1.PodSpec{}, true)
	check("a subdomain", "web", v1.PodSpec{Subdomain: "s"}, true)
	check("a readiness gate", "web", v1.PodSpec{ReadinessGates: []v1.PodReadinessGate{{}}}, true)
	policies = true
	check("network policies", "web", v1.PodSpec{}, true)
}
