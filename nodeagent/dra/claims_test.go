package dra

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	drabeta "k8s.io/kubelet/pkg/apis/dra/v1beta1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

func TestContainer_GetsRequestedDevices(t *testing.T) {
	n, p := newNode(t, nil), podWithClaims("p", "all", "unused")
	a, b := n.startDriver("a", ""), n.startDriver("b", "", drabeta.DRAPluginService)
	p.Spec.ResourceClaims = append(p.Spec.ResourceClaims, v1.PodResourceClaim{Name: "own", ResourceClaimTemplateName: new("t")},
		v1.PodResourceClaim{Name: "needless", ResourceClaimTemplateName: new("t")}, v1.PodResourceClaim{Name: "twice", ResourceClaimName: new("all")})
	p.Status.ResourceClaimStatuses = []v1.PodResourceClaimStatus{{Name: "own", ResourceClaimName: new("p-own")}, {Name: "needless"}}
	p.Status.ExtendedResourceClaimStatus = &v1.PodExtendedResourceClaimStatus{ResourceClaimName: "p-extended", RequestMappings: []v1.ContainerExtendedResourceRequest{
		{ContainerName: "extended", ResourceName: "example.com/gpu", RequestName: "r0"}, {ContainerName: "init", ResourceName: "example.com/gpu", RequestName: "r1"}}}
	using := func(name string, claims ...v1.ResourceClaim) v1.Container {
		return v1.Container{Name: name, Resources: v1.ResourceRequirements{Claims: claims}}
	}
	p.Spec.InitContainers = []v1.Container{using("init", v1.ResourceClaim{Name: "own"}, v1.ResourceClaim{Name: "needless"})}
	p.Spec.Containers = []v1.Container{using("whole", v1.ResourceClaim{Name: "all"}, v1.ResourceClaim{Name: "twice", Request: "x"}),
		using("one", v1.ResourceClaim{Name: "all", Request: "x"}), using("alternative", v1.ResourceClaim{Name: "all", Request: "y"}), using("extended"), using("none")}
	n.addClaim("all", []*v1.Pod{p}, "x a 1", "y/small b 2")
	n.addClaim("unused", []*v1.Pod{p}, "x a 3")
	n.addClaim("p-own", []*v1.Pod{p}, "x b 4").OwnerReferences = []metav1.OwnerReference{{UID: p.UID, Controller: new(true)}}
	n.addClaim("p-extended", []*v1.Pod{p}, "r0 a 5", "r1 a 6")

	n.expectPrepare(p, "")
	a.expectCalls("prepare all unused p-extended")
	b.expectCalls("prepare all p-own")
	for container, want := range map[string]string{"init": "b/dev=4 a/dev=6", "whole": "a/dev=1 b/dev=2", "one": "a/dev=1", "alternative": "b/dev=2", "extended": "a/dev=5", "none": ""} {
		n.expectDevices(p, container, want)
		var reported []string
		for _, claim := range n.DynamicResources(p, container) {
			for _, d := range claim.ClaimResources {
				if reported = append(reported, d.CdiDevices[0].Name); d.CdiDevices[0].Name != d.DriverName+"/dev="+d.DeviceName || n.claims[claim.ClaimName] == nil {
					t.Errorf("container %s has %v", container, claim)
				}
			}
		}
		if strings.Join(reported, " ") != want {
			t.Errorf("the pod resources API has %q of container %s, want %q", reported, container, want)
		}
	}
	families, err := n.metricsRegistry.Gather()
	n.expectError(err, "")
	var metrics []string
	for _, f := range families {
		for _, m := range f.Metric {
			metrics = append(metrics, fmt.Sprint(f.GetName(), " ", m.Label[0].GetValue(), " ", m.GetGauge().GetValue()+float64(m.GetHistogram().GetSampleCount())))
		}
	}
	if want := []string{"dra_grpc_operations_duration_seconds a 1", "dra_grpc_operations_duration_seconds b 1", "dra_operations_duration_seconds false 1",
		"dra_resource_claims_in_use <any> 4", "dra_resource_claims_in_use a 3", "dra_resource_claims_in_use b 2"}; !slices.Equal(metrics, want) {
		t.Errorf("metrics %q", metrics)
	}
	n.expectRelease(p, "")
	a.expectCalls("unprepare all p-extended unused")
	b.expectCalls("unprepare all p-own")
	n.expectNoState()
}

// No driver is called and no checkpoint is written, so the pod can be deleted without the driver.
func TestPrepare_RejectsUnusableClaim(t *testing.T) {
	n := newNode(t, nil)
	a := n.startDriver("a", "")
	for wantErr, mutate := range map[string]func(*v1.Pod, *resourceapi.ResourceClaim){
		`"none" not found`: func(p *v1.Pod, _ *resourceapi.ResourceClaim) {
			p.Spec.ResourceClaims[1].ResourceClaimName = new("none")
		},
		"not allocated": func(_ *v1.Pod, c *resourceapi.ResourceClaim) { c.Status.Allocation = nil },
		"reserved for": func(_ *v1.Pod, c *resourceapi.ResourceClaim) {
			c.Status.ReservedFor[0].UID = "an earlier pod of its name"
		},
		"not created yet": func(p *v1.Pod, _ *resourceapi.ResourceClaim) {
			p.Spec.ResourceClaims[1] = v1.PodResourceClaim{Name: "bad", ResourceClaimTemplateName: new("t")}
		},
		"is not owner": func(p *v1.Pod, _ *resourceapi.ResourceClaim) {
			p.Spec.ResourceClaims[1] = v1.PodResourceClaim{Name: "bad", ResourceClaimTemplateName: new("t")}
			p.Status.ResourceClaimStatuses = []v1.PodResourceClaimStatus{{Name: "bad", ResourceClaimName: new("bad")}}
		},
		"DRA driver b is not registered": func(_ *v1.Pod, c *resourceapi.ResourceClaim) { c.Status.Allocation.Devices.Results[0].Driver = "b" },
	} {
		p := podWithClaims("p", "good", "bad")
		n.addClaim("good", []*v1.Pod{p}, "r a 1")
		mutate(p, n.addClaim("bad", []*v1.Pod{p}, "r a 2"))
		err := n.Prepare(t.Context(), p)
		n.expectError(err, wantErr)
		if f := (*parts.Failure)(nil); !errors.As(err, &f) || f.Reason != "FailedPrepareDynamicResources" {
			t.Errorf("%s: want a failure with kubelet's event reason", wantErr)
		}
		_, err = n.Container(t.Context(), p, &p.Spec.Containers[0], nil)
		n.expectError(err, "not prepared")
		a.expectCalls()
		n.expectNoState()
	}
}

func TestClaims_SharedClaimLifecycle(t *testing.T) {
	n := newNode(t, nil)
	a := n.startDriver("a", "")
	var pods []*v1.Pod
	for i := range 6 {
		pods = append(pods, podWithClaims(fmt.Sprint("p", i), []string{"x", "y"}[i%2], []string{"y", "x"}[i%2], "empty"))
	}
	n.addClaim("x", pods, "r a 1")
	n.addClaim("y", pods, "r a 2")
	n.addClaim("empty", pods)
	concurrently := func(pods []*v1.Pod, f func(*v1.Pod) error) {
		var wg sync.WaitGroup
		for _, p := range pods {
			wg.Go(func() {
				if err := f(p); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
	concurrently(pods, func(p *v1.Pod) error { return n.Prepare(t.Context(), p) })
	a.mu.Lock()
	if len(a.calls) != 1 {
		t.Errorf("calls %q", a.calls)
	}
	a.calls = nil
	a.mu.Unlock()
	n.expectPrepare(podWithClaims("stranger", "x"), "reserved for")
	concurrently(pods[1:], func(p *v1.Pod) error { return n.Release(t.Context(), p.UID) })
	n.restart()
	a.waitUntilActive().expectCalls()
	n.expectDevices(pods[0], "c", "a/dev=1 a/dev=2")
	n.expectRelease(pods[0], "")
	a.expectCalls("unprepare x y")
	n.expectNoState()
}

func TestClaims_RetriesOnlyFailedClaims(t *testing.T) {
	n, p := newNode(t, nil), podWithClaims("p", "x", "y", "z")
	a, b := n.startDriver("a", ""), n.startDriver("b", "")
	n.addClaim("x", []*v1.Pod{p}, "r a 1", "r b 4")
	n.addClaim("y", []*v1.Pod{p}, "r a 2")
	n.addClaim("z", []*v1.Pod{p}, "r a 3")
	a.injectFaults(map[string]string{"y": "too hot", "z": "omit"})
	n.expectPrepare(p, "driver a failed for ResourceClaim y: too hot\nNodePrepareResources of driver a left ResourceClaim z out")
	a.injectFaults(nil)
	n.expectPrepare(p, "")
	a.expectCalls("prepare x y z", "prepare y z")
	b.expectCalls("prepare x")
	n.expectDevices(p, "c", "a/dev=1 b/dev=4 a/dev=2 a/dev=3")

	a.injectFaults(map[string]string{"x": "busy", "z": "omit"})
	n.expectRelease(p, "driver a failed for ResourceClaim x: busy")
	a.injectFaults(nil)
	n.expectRelease(p, "")
	a.expectCalls("unprepare x y z", "unprepare x z")
	b.expectCalls("unprepare x")
	n.expectNoState()
}

func TestRelease_AfterCrashDuringPrepare(t *testing.T) {
	n, p := newNode(t, nil), podWithClaims("p", "x")
	a := n.startDriver("a", "")
	n.addClaim("x", []*v1.Pod{p}, "r a 1")
	a.injectFaults(map[string]string{"x": "hang"})
	ended, old := make(chan error), n.Claims
	go func() { ended <- old.Prepare(t.Context(), p) }()
	poll.Until(t, time.Minute, "the driver is asked", func() bool { a.mu.Lock(); defer a.mu.Unlock(); return len(a.calls) > 0 })
	n.restart()
	n.expectError(receive(t, ended), "Canceled")
	if !slices.Equal(n.Pods(), []types.UID{p.UID}) {
		t.Fatalf("pods %v", n.Pods())
	}
	a.waitUntilActive().injectFaults(nil)
	n.setAPIDown(true)
	n.expectRelease(p, "")
	a.expectCalls("prepare x", "unprepare x")
	n.expectNoState()
}

func TestClaims_FailWhenDriverTimesOut(t *testing.T) {
	n, p := newNode(t, func(d *Drivers) { d.callTimeout = 20 * time.Millisecond }), podWithClaims("p", "x")
	n.startDriver("a", "").injectFaults(map[string]string{"x": "hang"})
	n.addClaim("x", []*v1.Pod{p}, "r a 1")
	n.expectPrepare(p, "NodePrepareResources of driver a")
	n.expectRelease(p, "NodeUnprepareResources of driver a")
}

func TestPrepare_CheckpointValidUntilReboot(t *testing.T) {
	n, p := newNode(t, nil), podWithClaims("p", "x")
	a := n.startDriver("a", "")
	n.addClaim("x", []*v1.Pod{p}, "r a 1")
	n.expectPrepare(p, "")
	a.shutdown()
	n.setAPIDown(true)
	n.expectError(os.WriteFile(filepath.Join(n.cfg.Dir, "damaged.json"), []byte("{"), 0o600), "")
	n.restart()
	n.expectPrepare(p, "")
	n.expectDevices(p, "c", "a/dev=1")

	n.bootID = "second"
	n.restart()
	n.setAPIDown(false)
	n.expectPrepare(p, "not registered")
	a = n.startDriver("a", "")
	n.expectPrepare(p, "")
	a.expectCalls("prepare x")
	n.expectDevices(p, "c", "a/dev=1")
}

// Force-deleting a pod frees its ResourceClaim in the API before the node has unprepared it.
func TestPrepare_WaitsForPreviousPod(t *testing.T) {
	n, old, p := newNode(t, nil), podWithClaims("old", "x"), podWithClaims("new", "x")
	a := n.startDriver("a", "")
	n.addClaim("x", []*v1.Pod{old}, "r a 1")
	n.expectPrepare(old, "")
	n.addClaim("x", []*v1.Pod{p}, "r a 1").UID = "another"
	n.expectPrepare(p, "old ResourceClaim with same name x and different UID uid-x still exists")
	n.addClaim("x", []*v1.Pod{p}, "r a 2")
	n.expectPrepare(p, "is now allocated different devices")
	n.addClaim("x", []*v1.Pod{p}, "r a 1")
	a.injectFaults(map[string]string{"x": "busy"})
	n.expectRelease(old, "busy")
	n.restart()
	a.waitUntilActive().injectFaults(nil)
	n.expectPrepare(p, "is being unprepared")
	n.expectRelease(old, "")
	n.expectPrepare(p, "")
	a.expectCalls("prepare x", "unprepare x", "unprepare x", "prepare x")
}

func TestPrepare_RepeatsAfterPartialUnprepare(t *testing.T) {
	n, p := newNode(t, nil), podWithClaims("p", "x")
	a, b := n.startDriver("a", ""), n.startDriver("b", "")
	n.addClaim("x", []*v1.Pod{p}, "r a 1", "r b 2")
	n.expectPrepare(p, "")
	b.injectFaults(map[string]string{"x": "busy"})
	n.expectRelease(p, "busy")
	b.injectFaults(nil)
	n.expectPrepare(p, "")
	a.expectCalls("prepare x", "unprepare x", "prepare x")
	b.expectCalls("prepare x", "unprepare x", "prepare x")
	n.expectDevices(p, "c", "a/dev=1 b/dev=2")
}
