package autoscaler

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
)

func TestDrain_EvictsInOrderAndThenPowersOff(t *testing.T) {
	f := newFixture(t)
	h := f.addHost("a", "8")
	web, ingress, network, kept := f.addPod("1", "a"), f.addPod("1", "a"), f.addPod("1", "a"), f.addPod("1", "a")
	for _, pod := range f.pods[1:] {
		pod.OwnerReferences[0].Kind = "DaemonSet"
	}
	network.Spec.Priority, kept.Annotations[daemonEvictionAnnotation] = new(int32(1000)), "false"
	f.scanUntilDue()
	if got := f.scanAfter(time.Second); len(got.evict) > 0 || !h.node.Spec.Unschedulable {
		t.Fatalf("got %d evictions and cordoned=%v, want only the cordon at first", len(got.evict), h.node.Spec.Unschedulable)
	}
	for _, want := range []*corev1.Pod{web, ingress, network} {
		if got := f.scanAfter(time.Minute); len(got.evict) != 1 || got.evict[0].UID != want.UID {
			t.Fatalf("got the evictions %v, want only %s", got.evict, want.Name)
		}
		f.pods = f.pods[1:]
	}
	f.scanAfter(0)
	f.expect(h, autoscaling.Stopping, "")
	finishRequest(h, machine.PowerOff)
	f.scanAfter(0)
	f.scanAfter(10 * time.Second) // The Node still shows Ready.
	f.expect(h, autoscaling.Off, "")
	setReady(h.node, corev1.ConditionUnknown)
	if got := f.scanAfter(0); len(got.remove) != 1 || h.node.Spec.Unschedulable || !autoscaling.Startable(h.node) {
		t.Fatalf("got %d deletions and %+v, want one deletion and a startable node without a cordon", len(got.remove), got.state)
	}
	h.node.Spec.Unschedulable = true
	boot(h)
	f.scanAfter(0)
	if len(h.node.Spec.Taints) > 0 || !h.node.Spec.Unschedulable {
		t.Errorf("got %+v, want only the operator's cordon", h.node.Spec)
	}
}

func TestDrain_EndsWithoutAPowerOff(t *testing.T) {
	for reason, change := range map[string]func(*fixture, *host){
		"autoscaler restarted":  func(f *fixture, _ *host) { f.last.timers = timers{} },
		"uncordoned":            func(_ *fixture, h *host) { h.node.Spec.Unschedulable = false },
		"rebooted":              func(_ *fixture, h *host) { boot(h) },
		"pending pod":           func(f *fixture, _ *host) { f.addPod("5", ""); f.addOffHost("better", "5") },
		"pod-0 was still there": func(f *fixture, _ *host) { f.addPod("1", "a"); f.scanAfter(time.Minute) },
		"fencing witness":       func(f *fixture, h *host) { h.isWitness = true; f.scanAfter(time.Minute) },
		"still mounted": func(f *fixture, h *host) {
			h.node.Status.VolumesInUse = []corev1.UniqueVolumeName{"data"}
			f.scanAfter(time.Minute)
		},
		"shutdown was interrupted": func(f *fixture, h *host) { f.scanAfter(time.Minute); h.machine.Status.Request = nil },
		"shutdown failed":          func(f *fixture, h *host) { f.scanAfter(time.Minute); h.machine.Status.Request.Phase = machine.Failed },
	} {
		t.Run(reason, func(t *testing.T) {
			f := newFixture(t)
			h := f.addHost("a", "8")
			f.scanUntilDue()
			change(f, h)
			f.scanAfter(3 * time.Minute)
			f.expect(h, autoscaling.On, reason)
			f.expectInService(h)
		})
	}
}

func TestDrain_OptOutRemovesTheRecord(t *testing.T) {
	f := newFixture(t)
	h := f.addHost("a", "8")
	f.scanUntilDue()
	h.machine = &machine.Machine{}
	f.scanAfter(time.Minute)
	f.expectInService(h)
	if hasRecord(h.node) {
		t.Errorf("got the annotations %v, want no record", h.node.Annotations)
	}
}

func TestDrain_DoesNotWaitForTheDaemonPodsOfOtherControllers(t *testing.T) {
	f := newFixture(t)
	h := f.addHost("a", "8")
	f.addPod("1", "a").Annotations[daemonPodAnnotation] = "true"
	f.scanUntilDue()
	f.scanAfter(time.Minute)
	f.expect(h, autoscaling.Stopping, "")
}
