package scheduling

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	k8stesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	. "github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// devicesOf publishes so many devices of a node.
func devicesOf(node string, n int) *resourcev1.ResourceSlice {
	s := &resourcev1.ResourceSlice{ObjectMeta: metav1.ObjectMeta{Name: node}, Spec: resourcev1.ResourceSliceSpec{
		Driver: "gpu.example.com", Pool: resourcev1.ResourcePool{Name: node, ResourceSliceCount: 1}, NodeName: &node}}
	for i := range n {
		s.Spec.Devices = append(s.Spec.Devices, resourcev1.Device{Name: fmt.Sprint("d", i)})
	}
	return s
}

func deviceClaim(name string, count int64) *resourcev1.ResourceClaim {
	return &resourcev1.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID("uid-" + name)},
		Spec: resourcev1.ResourceClaimSpec{Devices: resourcev1.DeviceClaim{Requests: []resourcev1.DeviceRequest{{Name: "r", Exactly: &resourcev1.ExactDeviceRequest{
			DeviceClassName: "gpu", AllocationMode: resourcev1.DeviceAllocationModeExactCount, Count: count}}}}}}
}

func gpus(extended string) *resourcev1.DeviceClass {
	c := &resourcev1.DeviceClass{ObjectMeta: metav1.ObjectMeta{Name: "gpu"}}
	if extended != "" {
		c.Spec.ExtendedResourceName = &extended
	}
	return c
}

func claiming(names ...string) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		for _, n := range names {
			p.Spec.ResourceClaims = append(p.Spec.ResourceClaims, corev1.PodResourceClaim{Name: n, ResourceClaimName: &n})
		}
	}
}

func (r *rig) claims(t *testing.T) map[string]*resourcev1.ResourceClaim {
	t.Helper()
	l, err := r.client.ResourceV1().ResourceClaims("default").List(context.Background(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]*resourcev1.ResourceClaim{}
	for i := range l.Items {
		out[l.Items[i].Name] = &l.Items[i]
	}
	return out
}

// versionClaims has the fake API refuse an update of a resource claim that is not of
// its newest version, as the real one does: pods that share one write to it at once.
func (r *rig) versionClaims() {
	tracker, gvr := r.client.Tracker(), resourcev1.SchemeGroupVersion.WithResource("resourceclaims")
	var mu sync.Mutex
	version := 0
	write := func(c *resourcev1.ResourceClaim) (bool, runtime.Object, error) {
		version++
		c.ResourceVersion = fmt.Sprint(version)
		return true, c, tracker.Update(gvr, c, c.Namespace)
	}
	r.client.PrependReactor("update", "resourceclaims", func(a k8stesting.Action) (bool, runtime.Object, error) {
		mu.Lock()
		defer mu.Unlock()
		c := a.(k8stesting.UpdateAction).GetObject().(*resourcev1.ResourceClaim).DeepCopy()
		o, err := tracker.Get(gvr, c.Namespace, c.Name)
		if err != nil {
			return true, nil, err
		}
		now := o.(*resourcev1.ResourceClaim)
		if now.ResourceVersion != c.ResourceVersion {
			return true, nil, apierrors.NewConflict(gvr.GroupResource(), c.Name, errors.New("it has changed"))
		}
		if a.GetSubresource() == "status" {
			status := c.Status
			c = now.DeepCopy()
			c.Status = status
		} else {
			c.Status = now.Status
		}
		return write(c)
	})
	patch := k8stesting.ObjectReaction(tracker)
	r.client.PrependReactor("patch", "resourceclaims", func(a k8stesting.Action) (bool, runtime.Object, error) {
		mu.Lock()
		defer mu.Unlock()
		_, o, err := patch(a)
		if err != nil {
			return true, nil, err
		}
		return write(o.(*resourcev1.ResourceClaim).DeepCopy())
	})
}

// letGo deletes a pod.
func (r *rig) letGo(t *testing.T, name string) {
	t.Helper()
	if err := r.client.CoreV1().Pods("default").Delete(context.Background(), name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	r.freeClaims(t)
}

// freeClaims takes pods that are gone off their claims, and the devices of those
// that no pod names any more, as the controllers do.
func (r *rig) freeClaims(t *testing.T) {
	t.Helper()
	ctx := context.Background()
	pods, err := r.client.CoreV1().Pods("default").List(ctx, metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	there, named := map[string]bool{}, map[string]bool{}
	for _, p := range pods.Items {
		there[p.Name] = true
		for _, c := range p.Spec.ResourceClaims {
			named[*c.ResourceClaimName] = true
		}
	}
	for _, c := range r.claims(t) {
		left := slices.DeleteFunc(slices.Clone(c.Status.ReservedFor), func(x resourcev1.ResourceClaimConsumerReference) bool { return !there[x.Name] })
		free := c.Status.Allocation != nil && !named[c.Name]
		if len(left) == len(c.Status.ReservedFor) && !free {
			continue
		}
		if c.Status.ReservedFor = left; free {
			c.Status.Allocation = nil
		}
		// After a conflict the next call does it.
		if _, err := r.client.ResourceV1().ResourceClaims("default").UpdateStatus(ctx, c, metav1.UpdateOptions{}); err != nil && !apierrors.IsConflict(err) {
			t.Fatal(err)
		}
	}
}

// checkDevices holds the API to this: no device is of two claims, and a pod on a
// node has its claims there.
func (r *rig) checkDevices(t *testing.T) {
	t.Helper()
	pods, err := r.client.CoreV1().Pods("default").List(context.Background(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	claims := r.claims(t) // after the pods: a claim is written before its pod is bound
	owner := map[string]string{}
	for name, c := range claims {
		if c.Status.Allocation == nil {
			continue
		}
		for _, d := range c.Status.Allocation.Devices.Results {
			id := d.Pool + "/" + d.Device
			if owner[id] != "" {
				t.Errorf("%s and %s both have device %s", owner[id], name, id)
			}
			owner[id] = name
		}
	}
	for _, p := range pods.Items {
		if p.Spec.NodeName == "" {
			continue
		}
		for _, pc := range p.Spec.ResourceClaims {
			c := claims[*pc.ResourceClaimName]
			if c.Status.Allocation == nil || !slices.ContainsFunc(c.Status.ReservedFor, func(x resourcev1.ResourceClaimConsumerReference) bool { return x.UID == p.UID }) {
				t.Errorf("%s is on %s without claim %s: %+v", p.Name, p.Spec.NodeName, c.Name, c.Status)
			} else if d := c.Status.Allocation.Devices.Results[0]; d.Pool != p.Spec.NodeName {
				t.Errorf("%s is on %s, its claim %s on %s", p.Name, p.Spec.NodeName, c.Name, d.Pool)
			}
		}
	}
}

// TestNoDeviceIsGivenTwice: pods with claims of one and two devices, some shared,
// come and go, and the scheduler is started anew in the middle, with bindings that
// fail: each gets its devices when there are any.
func TestNoDeviceIsGivenTwice(t *testing.T) {
	const nodes, each = 4, 3
	objects := []runtime.Object{gpus("")}
	for i := range nodes {
		name := fmt.Sprint("n", i)
		objects = append(objects, Node(name, "64", "64Gi"), devicesOf(name, each))
	}
	r := start(t, objects...)
	rnd := rand.New(rand.NewPCG(1, 5))
	var there []string
	ctx := context.Background()
	for i := range 60 {
		claim := fmt.Sprint("c", i)
		if _, err := r.client.ResourceV1().ResourceClaims("default").Create(ctx, deviceClaim(claim, int64(1+rnd.IntN(2))), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		for k := range 1 + rnd.IntN(2) { // of two pods they are shared
			name := fmt.Sprintf("p%d-%d", i, k)
			r.create(t, Pod(name, "100m", "", claiming(claim)))
			there = append(there, name)
		}
		switch {
		case i%20 == 10:
			r.stop()
			r.run(t, nil)
		case i%7 == 3:
			r.mu.Lock()
			r.fail = 2
			r.mu.Unlock()
		}
		r.checkDevices(t)
		for len(there) > 10 {
			k := rnd.IntN(len(there))
			r.letGo(t, there[k])
			there = slices.Delete(there, k, k+1)
		}
	}
	// All get their turn.
	for len(there) > 0 {
		var placed string
		poll.Until(t, time.Minute, "one more pod is placed", func() bool {
			r.freeClaims(t)
			for _, name := range there {
				if r.pod(t, name).Spec.NodeName != "" {
					placed = name
					return true
				}
			}
			return false
		})
		r.checkDevices(t)
		r.letGo(t, placed)
		there = slices.DeleteFunc(there, func(n string) bool { return n == placed })
	}
}

// TestAPodWaitsForItsClaimToBeMade: without being refused, and is placed as soon as
// its status names the claim.
func TestAPodWaitsForItsClaimToBeMade(t *testing.T) {
	r := start(t, gpus(""), Node("a", "4", "8Gi"), devicesOf("a", 1))
	template := "t"
	r.create(t, Pod("p", "", "", func(p *corev1.Pod) {
		p.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "gpu", ResourceClaimTemplateName: &template}}
	}))
	r.create(t, Pod("later", "", ""))
	poll.Until(t, time.Minute, "the later pod is placed", func() bool { return r.pod(t, "later").Spec.NodeName != "" })
	w, err := r.Explain("default", "p")
	if err != nil || w.Attempts != 0 || w.State != stateWords[gated] {
		t.Errorf("before its claim is made: %+v, %v", w, err)
	}
	ctx := context.Background()
	c, yes := deviceClaim("made", 1), true
	c.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "p", UID: "uid-p", Controller: &yes}}
	if _, err := r.client.ResourceV1().ResourceClaims("default").Create(ctx, c, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	p := r.pod(t, "p")
	p.Status.ResourceClaimStatuses = []corev1.PodResourceClaimStatus{{Name: "gpu", ResourceClaimName: &c.Name}}
	if _, err := r.client.CoreV1().Pods("default").UpdateStatus(ctx, p, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the pod is placed", func() bool { return r.pod(t, "p").Spec.NodeName == "a" })
}

// TestDevicesThatHoldAPodBackAreFreed: its claim was allocated where it can not go
// any more.
func TestDevicesThatHoldAPodBackAreFreed(t *testing.T) {
	c := deviceClaim("c", 1)
	c.Status.Allocation = &resourcev1.AllocationResult{
		Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{{Request: "r", Driver: "gpu.example.com", Pool: "full", Device: "d0"}}},
		NodeSelector: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{
			{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: []string{"full"}}}}}}}
	r := start(t, gpus(""), c, Node("full", "1", "8Gi"), Node("b", "4", "8Gi"), devicesOf("full", 1), devicesOf("b", 1))
	r.create(t, Pod("p", "2", "", claiming("c")))
	poll.Until(t, time.Minute, "the pod is placed", func() bool { return r.pod(t, "p").Spec.NodeName == "b" })
	r.checkDevices(t)
}

// TestAClaimIsMadeForExtendedResources: that a device class stands for; the pod is
// told its name, and a pod that comes later finds no device.
func TestAClaimIsMadeForExtendedResources(t *testing.T) {
	r := start(t, gpus("example.com/dev"), Node("a", "4", "8Gi"), Node("b", "4", "8Gi"), devicesOf("b", 1))
	r.create(t, Pod("p", "", "", device))
	poll.Until(t, time.Minute, "the pod is placed", func() bool { return r.pod(t, "p").Spec.NodeName == "b" })
	s := r.pod(t, "p").Status.ExtendedResourceClaimStatus
	if s == nil || len(s.RequestMappings) != 1 || s.RequestMappings[0].ContainerName != "c" {
		t.Fatalf("the pod knows of %+v", s)
	}
	claims := r.claims(t)
	if len(claims) != 1 || claims[s.ResourceClaimName] == nil || len(claims[s.ResourceClaimName].Status.ReservedFor) != 1 {
		t.Errorf("claims %v, the pod's is %s", claims, s.ResourceClaimName)
	}
	r.create(t, Pod("q", "", "", device))
	poll.Until(t, time.Minute, "the next is refused", func() bool {
		return slices.ContainsFunc(r.pod(t, "q").Status.Conditions, func(c corev1.PodCondition) bool { return c.Reason == corev1.PodReasonUnschedulable })
	})
}
