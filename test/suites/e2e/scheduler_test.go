//go:build cluster

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	hollowNodes   = 50
	hollowPerNode = 100 // pods that a hollow node takes: together exactly as many as there are
	hollowPods    = hollowNodes * hollowPerNode
)

// placements is where pods were seen to stand.
type placements struct {
	mu    sync.Mutex
	nodes map[string]string // by pod
	moved []string          // pods whose node changed, which no pod's may
}

func (p *placements) see(pod *corev1.Pod) {
	if pod.Spec.NodeName == "" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if was := p.nodes[pod.Name]; was != "" && was != pod.Spec.NodeName {
		p.moved = append(p.moved, fmt.Sprintf("%s from %s to %s", pod.Name, was, pod.Spec.NodeName))
	}
	p.nodes[pod.Name] = pod.Spec.NodeName
}

func (p *placements) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.nodes)
}

// watchPlacements follows the pods of a namespace until the test ends.
func watchPlacements(t *testing.T, c kubernetes.Interface, ns string) *placements {
	t.Helper()
	p := &placements{nodes: map[string]string{}}
	f := informers.NewSharedInformerFactoryWithOptions(c, 0, informers.WithNamespace(ns))
	pods := f.Core().V1().Pods().Informer()
	if _, err := pods.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { p.see(o.(*corev1.Pod)) },
		UpdateFunc: func(_, o any) { p.see(o.(*corev1.Pod)) },
	}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	f.Start(ctx.Done())
	t.Cleanup(func() { stop(); f.Shutdown() })
	return p
}

// hollow makes nodes behind which no host stands, and keeps their Leases fresh until the test ends, as noded would.
// Only pods that select them come there.
func hollow(t *testing.T, c kubernetes.Interface) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	names := make([]string, hollowNodes)
	for i := range names {
		names[i] = fmt.Sprintf("hollow-%02d", i)
	}
	leases := c.CoordinationV1().Leases(corev1.NamespaceNodeLease)
	var renewing sync.WaitGroup
	t.Cleanup(func() {
		stop()
		renewing.Wait()
		plane.Each(t, hollowNodes, func(ctx context.Context, i int) error { // their Leases go with them
			err := c.CoreV1().Nodes().Delete(ctx, names[i], metav1.DeleteOptions{})
			if apierrors.IsNotFound(err) {
				return nil
			}
			return err
		})
	})
	room := corev1.ResourceList{corev1.ResourcePods: resource.MustParse(fmt.Sprint(hollowPerNode)), corev1.ResourceCPU: resource.MustParse("16"), corev1.ResourceMemory: resource.MustParse("64Gi")}
	plane.Each(t, hollowNodes, func(ctx context.Context, i int) error {
		if err := create(ctx, func() error {
			_, err := c.CoreV1().Nodes().Create(ctx, &corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: names[i], Labels: map[string]string{"hollow": "true"}},
				Spec:       corev1.NodeSpec{Taints: []corev1.Taint{{Key: "hollow", Effect: corev1.TaintEffectNoSchedule}}},
				Status: corev1.NodeStatus{Capacity: room, Allocatable: room,
					Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastHeartbeatTime: metav1.Now(), LastTransitionTime: metav1.Now()}}},
			}, metav1.CreateOptions{})
			return err
		}); err != nil {
			return err
		}
		n, err := c.CoreV1().Nodes().Get(ctx, names[i], metav1.GetOptions{})
		if err != nil {
			return err
		}
		return create(ctx, func() error {
			now, seconds := metav1.NowMicro(), int32(40)
			_, err := leases.Create(ctx, &coordinationv1.Lease{
				ObjectMeta: metav1.ObjectMeta{Name: names[i], OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: n.Name, UID: n.UID}}},
				Spec:       coordinationv1.LeaseSpec{HolderIdentity: &names[i], RenewTime: &now, LeaseDurationSeconds: &seconds},
			}, metav1.CreateOptions{})
			return err
		})
	})
	renewing.Go(func() {
		tick := time.NewTicker(10 * time.Second)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			now, _ := json.Marshal(metav1.NowMicro())
			for _, name := range names {
				_, err := leases.Patch(ctx, name, types.MergePatchType, fmt.Appendf(nil, `{"spec":{"renewTime":%s}}`, now), metav1.PatchOptions{})
				if err != nil && ctx.Err() == nil {
					t.Logf("renew the lease of %s: %v", name, err) // the next round does it
				}
			}
		}
	})
}

// TestSchedulerLoss: the peer that schedules is killed in the middle of 5000 pods, which fill their nodes exactly. Its
// successor places the rest: none is lost, none is placed twice, no node gets more than it takes.
func TestSchedulerLoss(t *testing.T) {
	whole(t)
	ns, c := namespace(t), client(t, "")
	seen := watchPlacements(t, c, ns)
	plane.Each(t, hollowPods, func(ctx context.Context, i int) error {
		no, grace := false, int64(0)
		return create(ctx, func() error {
			_, err := c.CoreV1().Pods(ns).Create(ctx, &corev1.Pod{
				ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("p-%04d", i)},
				Spec: corev1.PodSpec{
					NodeSelector:                  map[string]string{"hollow": "true"},
					Tolerations:                   []corev1.Toleration{{Key: "hollow", Operator: corev1.TolerationOpExists}},
					TerminationGracePeriodSeconds: &grace,
					AutomountServiceAccountToken:  &no,
					Containers:                    []corev1.Container{{Name: "c", Image: "none"}},
				},
			}, metav1.CreateOptions{})
			return err
		})
	})
	if n := seen.count(); n > 0 {
		t.Fatalf("%d pods are placed before there is a node for them", n)
	}
	l := leader(t)
	hollow(t, c)
	eventuallyFast(t, time.Minute, "some pods are placed", func() error {
		if n := seen.count(); n < hollowPods/10 {
			return fmt.Errorf("%d are", n)
		}
		return nil
	})
	in(t, l, "systemctl kill -s KILL --kill-whom=main controld")
	then := seen.count()
	if then == hollowPods {
		t.Fatal("all pods were placed before the leader was killed: nothing is shown")
	}
	began := time.Now()
	eventuallyFast(t, 5*time.Minute, "every pod is placed", func() error {
		if n := seen.count(); n < hollowPods {
			return fmt.Errorf("%d of %d are", n, hollowPods)
		}
		return nil
	})
	t.Logf("%d of %d pods were placed when host %d was killed, all of them %v later", then, hollowPods, l, time.Since(began).Round(time.Millisecond))
	seen.mu.Lock()
	defer seen.mu.Unlock()
	if len(seen.moved) > 0 {
		t.Errorf("placed twice: %v", seen.moved)
	}
	on := map[string]int{}
	for _, node := range seen.nodes {
		on[node]++
	}
	for node, n := range on {
		if n != hollowPerNode {
			t.Errorf("%s has %d pods and takes %d", node, n, hollowPerNode)
		}
	}
}
