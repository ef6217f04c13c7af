package autoscaler

import (
	"errors"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
)

func TestScaleUp_StartsTheHostsWithTheLeastWasteOnce(t *testing.T) {
	f := newFixture(t)
	f.settingsError = errors.New("invalid settings do not stop a scale-up")
	large, tiny, first, second := f.addOffHost("large", "64"), f.addOffHost("tiny", "2"), f.addOffHost("x", "6"), f.addOffHost("y", "8")
	f.addPod("5", "")
	f.addPod("5", "")
	huge := f.addPod("100", "")
	for range 2 {
		f.scanAfter(time.Minute)
		f.expect(first, autoscaling.Starting, "pod-0")
		f.expect(second, autoscaling.Starting, "pod-1")
		f.expect(large, autoscaling.Off, "")
		f.expect(tiny, autoscaling.Off, "")
		if got := f.last.unplaced; len(got) != 1 || got[0] != huge {
			t.Fatalf("got %d pods without a host, want only %s", len(got), huge.Name)
		}
	}
}

func TestScaleUp_LeavesTheHostOff(t *testing.T) {
	for name, change := range map[string]func(*fixture, *host, *corev1.Pod){
		"expendable pod":    func(_ *fixture, _ *host, pod *corev1.Pod) { pod.Spec.Priority = new(int32(-11)) },
		"nominated pod":     func(_ *fixture, _ *host, pod *corev1.Pod) { pod.Status.NominatedNodeName = "fixed" },
		"pod not tried yet": func(_ *fixture, _ *host, pod *corev1.Pod) { pod.Status.Conditions = nil },
		"pod with a delay":  func(_ *fixture, _ *host, pod *corev1.Pod) { pod.Annotations[scaleUpDelayAnnotation] = "1h" },
		"other scheduler":   func(_ *fixture, _ *host, pod *corev1.Pod) { pod.Spec.SchedulerName = "other" },
		"room elsewhere":    func(f *fixture, _ *host, _ *corev1.Pod) { f.addHost("running", "8") },
		"cordon":            func(_ *fixture, h *host, _ *corev1.Pod) { h.node.Spec.Unschedulable = true },
		"taint":             func(_ *fixture, h *host, _ *corev1.Pod) { addTaint(h.node, "dedicated") },
		"broken BMC":        func(_ *fixture, h *host, _ *corev1.Pod) { h.machine.Status.Problem = "timeout" },
		"opt-out": func(_ *fixture, h *host, _ *corev1.Pod) {
			h.machine.Spec.Autoscale = false
			addTaint(h.node, corev1.TaintNodeUnreachable)
		},
		"shut down by hand": func(_ *fixture, h *host, _ *corev1.Pod) { h.node.Spec.Taints[0].Key = corev1.TaintNodeUnreachable },
		"switched off by the operator, during an upgrade": func(f *fixture, h *host, _ *corev1.Pod) {
			addTaint(h.node, machine.PoweredOffTaint)
			f.upgrade.InProgress = true
		},
		"skipped by the upgrade": func(f *fixture, _ *host, _ *corev1.Pod) { f.pods, f.upgrade = nil, Upgrade{true, []string{"a"}} },
		"DaemonSet overhead": func(f *fixture, _ *host, _ *corev1.Pod) {
			f.daemonSets = []*appsv1.DaemonSet{{Spec: appsv1.DaemonSetSpec{Template: corev1.PodTemplateSpec{Spec: testPod("agent", "2", "").Spec}}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			change(f, f.addOffHost("a", "6"), f.addPod("5", ""))
			if got := f.scanAfter(0); got.power != "" {
				t.Errorf("got a power request because %s, want none", got.state.Reason)
			}
		})
	}
}

func TestScaleUp_StartsHostsForMaintenance(t *testing.T) {
	for reason, change := range map[string]func(*fixture){
		"upgrade":               func(f *fixture) { f.upgrade.InProgress = true },
		"new CA":                func(f *fixture) { f.caGeneration = 2 },
		"expires on 2031-01-01": func(f *fixture) { f.now = f.now.AddDate(0, 11, 0) },
		"is bound to it":        func(f *fixture) { f.addPod("1", "a") },
	} {
		f := newFixture(t)
		h := f.addOffHost("a", "6")
		change(f)
		f.scanAfter(0)
		f.expect(h, autoscaling.Starting, reason)
	}
}

func TestScaleUp_GivesUpAndTriesAnotherHost(t *testing.T) {
	f := newFixture(t)
	hanging, refusing := f.addOffHost("a", "6"), f.addOffHost("b", "6")
	f.addPod("5", "")
	f.scanAfter(0)
	finishRequest(hanging, machine.PowerOn)
	f.last.timers = timers{} // The deadline survives an election.
	if got := f.scanAfter(15 * time.Minute); got.outcome != startTimedOut || got.state.Problem == "" || autoscaling.Startable(hanging.node) {
		t.Fatalf("got the outcome %d and %+v, want a timeout that is reported", got.outcome, got.state)
	}
	for _, minutes := range []time.Duration{5, 10, 20, 30, 30} {
		f.expect(refusing, autoscaling.Starting, "pod-0")
		refusing.machine.Status.Request.Phase = machine.Failed
		f.scanAfter(0)
		f.scanAfter(minutes*time.Minute - time.Second)
		f.expect(refusing, autoscaling.Off, "could not be switched on")
		f.scanAfter(time.Second)
	}
	f.expect(hanging, autoscaling.Off, "power is already on")
	boot(hanging)
	f.scanAfter(0)
	f.expectInService(hanging)
}

func TestScaleUp_WaitsForTheDevicePlugin(t *testing.T) {
	const gpu = "nvidia.com/gpu"
	f := newFixture(t)
	first, second := f.addHost("a", "4"), f.addHost("b", "4")
	for _, h := range f.managed {
		h.node.Status.Allocatable[gpu] = resource.MustParse("1")
	}
	f.scanUntilDue()
	f.scanAfter(time.Minute)
	for _, h := range f.managed {
		h.node.Status.Allocatable[gpu] = resource.MustParse("0")
		finishRequest(h, machine.PowerOff)
	}
	f.scanAfter(0)
	f.addPod("1", "").Spec.Containers[0].Resources.Requests[gpu] = resource.MustParse("1")
	f.scanAfter(0)
	finishRequest(first, machine.PowerOn)
	boot(first)
	f.scanAfter(0)
	f.scanAfter(time.Minute)
	f.expect(first, autoscaling.On, "initializing")
	f.expect(second, autoscaling.Off, "")
	f.scanAfter(15 * time.Minute)
	f.expect(second, autoscaling.Starting, "pod-0")
}
