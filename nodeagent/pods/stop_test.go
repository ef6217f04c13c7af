package pods

import (
	"fmt"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

func TestStep_SidecarHooksRunFirstThenStopInOrder(t *testing.T) {
	p := podWith(v1.RestartPolicyAlways, "s:s", "s:i", "a")
	for i := range p.Spec.InitContainers {
		p.Spec.InitContainers[i].Lifecycle = &v1.Lifecycle{PreStop: &v1.LifecycleHandler{}}
	}
	in := input(p, inst("s", Running, 0, 0), inst("i", Running, 0, 0), inst("a", Running, 0, 0))
	in.Stop, in.Stopping = &Stop{Since: in.Now, Grace: 20 * time.Second}, map[string]time.Time{}
	next := func(want string) {
		t.Helper()
		d := Step(in)
		got := d.Kind.String()
		for _, s := range d.Stops {
			got += fmt.Sprint(" ", s.Name, " ", s.Grace, " ", s.Hook)
			if d.Kind == StopContainers {
				in.Stopping[s.ID] = in.Now.Add(s.Grace)
			}
		}
		if d.Kind == Wait {
			got += " " + d.Until.Sub(in.Now).String()
		}
		if got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	next("run hooks s 22s false i 22s false")
	in.Hooked = map[string]bool{"s0": true, "i0": false}
	next("stop containers a 20s true")
	next("wait 20s")
	in.Containers[2].State = Exited
	next("wait 20s")
	in.Hooked["i0"] = true
	next("stop containers i 20s false")
	next("wait 20s")
	in.Now = in.Now.Add(20 * time.Second)
	next("stop containers s 2s false")
}

func TestStep_CompletedPodSidecarsShareGracePeriod(t *testing.T) {
	in := input(podWith(v1.RestartPolicyNever, "s:s", "a"), inst("s", Running, 0, 0), inst("a", Exited, 0, 0))
	in.Ending = in.Now.Add(-15 * time.Second)
	if d := Step(in); len(d.Stops) != 1 || d.Stops[0].Grace != 5*time.Second {
		t.Errorf("got %+v, want one stop with the remaining 5s of grace", d.Action)
	}
}

func TestStep_ImageChangeSkipsCompletedContainer(t *testing.T) {
	in := input(podWith(v1.RestartPolicyNever, "a", "b"), inst("a", Exited, 0, 0), inst("b", Running, 0, 0))
	in.Containers[0].Hash = "hash of the previous image"
	if d := Step(in); d.Kind != StartContainer || d.Waiting["a"].Reason == "" {
		t.Errorf("stopped for an image change: got %s (waiting: %v), want a restart with a waiting reason", d.Kind, d.Waiting)
	}
	in.Pod.Status.ContainerStatuses = []v1.ContainerStatus{{Name: "a", ContainerID: "containerd://a0", State: v1.ContainerState{Terminated: &v1.ContainerStateTerminated{}}}}
	if d := Step(in); d.Kind != Wait || len(d.Waiting) != 0 {
		t.Errorf("reported as terminated: got %s (waiting: %v), want no restart", d.Kind, d.Waiting)
	}
}
