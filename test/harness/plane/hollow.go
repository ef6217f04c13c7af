package plane

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/informers"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
)

// writers is how many requests the harness makes at once, of those that it does not measure.
const writers = 50

// Each calls f for 0 to n-1, many at once, and fails the test with the first error.
func Each(t testing.TB, n int, f func(ctx context.Context, i int) error) {
	t.Helper()
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	workqueue.ParallelizeUntil(ctx, writers, n, func(i int) {
		if err := f(ctx, i); err != nil {
			cancel(err)
		}
	})
	if err := context.Cause(ctx); err != nil {
		t.Fatal(err)
	}
}

// NodeName is the name of hollow node i.
func NodeName(i int) string { return fmt.Sprintf("node-%05d", i) }

// node is a hollow node in one of three zones, as large as those of upstream's scheduler_perf.
func node(i int) *corev1.Node {
	room := corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("32Gi"),
		corev1.ResourcePods: resource.MustParse("110"), corev1.ResourceEphemeralStorage: resource.MustParse("100Gi"),
	}
	now := metav1.Now()
	n := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: NodeName(i), Labels: map[string]string{
			corev1.LabelHostname: NodeName(i), corev1.LabelTopologyZone: fmt.Sprintf("zone-%d", i%3), corev1.LabelArchStable: "amd64", corev1.LabelOSStable: "linux",
		}},
		Status: corev1.NodeStatus{
			Capacity: room, Allocatable: room,
			Addresses: []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: NodeName(i)}},
			NodeInfo:  corev1.NodeSystemInfo{KubeletVersion: "v1.37.0", Architecture: "amd64", OperatingSystem: "linux"},
		},
	}
	for _, c := range []struct {
		kind   corev1.NodeConditionType
		status corev1.ConditionStatus
	}{{corev1.NodeReady, corev1.ConditionTrue}, {corev1.NodeMemoryPressure, corev1.ConditionFalse}, {corev1.NodeDiskPressure, corev1.ConditionFalse}, {corev1.NodePIDPressure, corev1.ConditionFalse}} {
		n.Status.Conditions = append(n.Status.Conditions, corev1.NodeCondition{Type: c.kind, Status: c.status, Reason: "Hollow", LastHeartbeatTime: now, LastTransitionTime: now})
	}
	return n
}

// Grow makes hollow nodes until there are n, and returns when pods can be placed on them.
func (p *Plane) Grow(t testing.TB, n int) {
	t.Helper()
	if n <= p.Nodes {
		return
	}
	began := time.Now()
	defer func() { t.Logf("%s: %d nodes after %v", p.Name, p.Nodes, time.Since(began).Round(time.Second)) }()
	c := p.Client(t)
	Each(t, n-p.Nodes, func(ctx context.Context, i int) error {
		_, err := c.CoreV1().Nodes().Create(ctx, node(p.Nodes+i), metav1.CreateOptions{})
		return err
	})
	p.Nodes = n
	// The API taints what is new, until a controller has seen it ready.
	Await(t, "nodes of "+p.Name+" without taints", func(ctx context.Context) error {
		all, err := c.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, n := range all.Items {
			if len(n.Spec.Taints) > 0 || n.Spec.PodCIDR == "" {
				time.Sleep(time.Second) // such a list is not for free
				return fmt.Errorf("%s has taints %v and pod CIDR %q", n.Name, n.Spec.Taints, n.Spec.PodCIDR)
			}
		}
		return nil
	})
}

// Pod is a pod of ordinary size: an object of about 2 KB, before its status. It asks for little, and ends at once when it
// is deleted.
func Pod(name string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: Labels()}, Spec: PodSpec()}
}

// Labels are those of Pod.
func Labels() map[string]string {
	return map[string]string{"app.kubernetes.io/name": "bench", "app.kubernetes.io/instance": "bench-1", "app.kubernetes.io/component": "server", "app.kubernetes.io/version": "1.2.3"}
}

// PodSpec is that of Pod.
func PodSpec() corev1.PodSpec {
	now := int64(0)
	probe := &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(8080)}}, PeriodSeconds: 10}
	return corev1.PodSpec{
		TerminationGracePeriodSeconds: &now,
		Containers: []corev1.Container{{
			Name: "server", Image: "registry.example/bench/server:1.2.3", Args: []string{"--listen=:8080", "--log-level=info"},
			Ports:         []corev1.ContainerPort{{Name: "http", ContainerPort: 8080}},
			Env:           []corev1.EnvVar{{Name: "REGION", Value: "here"}, {Name: "POD", ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{FieldPath: "metadata.name"}}}},
			Resources:     corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("64Mi")}},
			LivenessProbe: probe, ReadinessProbe: probe,
		}},
	}
}

// running is the patch by which a kubelet reports that a pod of PodSpec runs.
func running() ([]byte, error) {
	now, yes := metav1.Now(), true
	s := corev1.PodStatus{
		Phase: corev1.PodRunning, StartTime: &now, HostIP: "192.0.2.9", HostIPs: []corev1.HostIP{{IP: "192.0.2.9"}}, PodIP: "10.128.0.9", PodIPs: []corev1.PodIP{{IP: "10.128.0.9"}},
		ContainerStatuses: []corev1.ContainerStatus{{
			Name: "server", Ready: true, Started: &yes, Image: "registry.example/bench/server:1.2.3",
			ImageID:     "registry.example/bench/server@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
			ContainerID: "containerd://0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
			State:       corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: now}},
		}},
	}
	for _, c := range []corev1.PodConditionType{corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady, corev1.PodScheduled} {
		s.Conditions = append(s.Conditions, corev1.PodCondition{Type: c, Status: corev1.ConditionTrue, LastTransitionTime: now})
	}
	return json.Marshal(map[string]any{"status": s})
}

// Kubelets does for the nodes that there are what the API sees of their kubelets, until the test ends: a pod that is bound
// runs at once, one that is deleted is gone at once, and each node renews its Lease every ten seconds.
func (p *Plane) Kubelets(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	c := p.Client(t)
	var wrong atomic.Pointer[error]
	fail := func(err error) {
		if err != nil && ctx.Err() == nil && !apierrors.IsNotFound(err) {
			wrong.CompareAndSwap(nil, &err)
		}
	}
	factory := informers.NewSharedInformerFactoryWithOptions(c, 0, informers.WithTweakListOptions(func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermNotEqualSelector("spec.nodeName", "").String()
	}))
	t.Cleanup(func() {
		cancel()
		wg.Wait()
		factory.Shutdown()
		if err := wrong.Load(); err != nil {
			t.Errorf("hollow kubelets of %s: %v", p.Name, *err)
		}
	})
	queue := workqueue.NewTyped[types.NamespacedName]()
	add := func(o any) {
		if pod, is := o.(*corev1.Pod); is && (pod.Status.Phase == corev1.PodPending || pod.DeletionTimestamp != nil) {
			queue.Add(types.NamespacedName{Namespace: pod.Namespace, Name: pod.Name})
		}
	}
	pods := factory.Core().V1().Pods()
	if _, err := pods.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: add, UpdateFunc: func(_, o any) { add(o) }}); err != nil {
		t.Fatal(err)
	}
	lister := pods.Lister()
	status, err := running()
	if err != nil {
		t.Fatal(err)
	}
	step := func(key types.NamespacedName) error {
		pod, err := lister.Pods(key.Namespace).Get(key.Name)
		switch {
		case err != nil:
			return err
		case pod.DeletionTimestamp != nil:
			return c.CoreV1().Pods(key.Namespace).Delete(ctx, key.Name, *metav1.NewDeleteOptions(0))
		case pod.Status.Phase == corev1.PodPending:
			_, err = c.CoreV1().Pods(key.Namespace).Patch(ctx, key.Name, types.StrategicMergePatchType, status, metav1.PatchOptions{}, "status")
		}
		return err
	}
	for range writers {
		wg.Go(func() {
			for {
				key, over := queue.Get()
				if over {
					return
				}
				fail(step(key))
				queue.Done(key)
			}
		})
	}
	context.AfterFunc(ctx, queue.ShutDown)
	factory.Start(ctx.Done())
	factory.WaitForCacheSync(ctx.Done())
	wg.Go(func() { fail(renewLeases(ctx, c.CoordinationV1().Leases(corev1.NamespaceNodeLease), p.Nodes)) })
}

// lease is the Lease of a node that was heard of now.
func lease(node string, now metav1.MicroTime) *coordinationv1.Lease {
	seconds := int32(40)
	return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: node}, Spec: coordinationv1.LeaseSpec{HolderIdentity: &node, LeaseDurationSeconds: &seconds, RenewTime: &now}}
}

// Beat renews the Lease of every hollow node once. Without Kubelets a node has to be heard of within an hour.
func (p *Plane) Beat(t testing.TB) {
	t.Helper()
	leases := p.Client(t).CoordinationV1().Leases(corev1.NamespaceNodeLease)
	Each(t, p.Nodes, func(ctx context.Context, i int) error {
		name, now := NodeName(i), metav1.NowMicro()
		patch, err := json.Marshal(map[string]any{"spec": map[string]any{"renewTime": now}})
		if err != nil {
			return err
		}
		_, err = leases.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
		if apierrors.IsNotFound(err) {
			_, err = leases.Create(ctx, lease(name, now), metav1.CreateOptions{})
		}
		return err
	})
}

// renewLeases makes a Lease for each of the first n nodes, and renews them until ctx ends.
func renewLeases(ctx context.Context, leases coordinationclient.LeaseInterface, n int) error {
	all := make([]*coordinationv1.Lease, n)
	tick := time.NewTicker(10 * time.Second / time.Duration(max(n, 1)))
	defer tick.Stop()
	for i := 0; ; i = (i + 1) % n {
		now, name := metav1.NowMicro(), NodeName(i)
		var err error
		if l := all[i]; l == nil {
			all[i], err = leases.Create(ctx, lease(name, now), metav1.CreateOptions{})
			if apierrors.IsAlreadyExists(err) { // of an earlier part
				all[i], err = leases.Get(ctx, name, metav1.GetOptions{})
			}
		} else {
			l.Spec.RenewTime = &now
			all[i], err = leases.Update(ctx, l, metav1.UpdateOptions{})
		}
		if err != nil {
			return fmt.Errorf("lease of %s: %w", name, err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}
