package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	watchtools "k8s.io/client-go/tools/watch"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// placementPolicy sends every new pod to the node %s, which may have the taint of test/harness/guest/host. Cordoning the other
// nodes would fail the tests that count schedulable nodes.
const placementPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: conformance-placement}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >
        [JSONPatch{op: "add", path: "/spec/nodeSelector", value: {"kubernetes.io/hostname": "%s"}},
         JSONPatch{op: "add", path: "/spec/tolerations/-", value: {"key": "guest", "operator": "Exists"}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: conformance-placement}
spec: {policyName: conformance-placement}
`

// withPodsOnNode calls runTests while all new pods are sent to one node. It fails unless pods ran there and only there.
func withPodsOnNode(ctx context.Context, c testbed.Cluster, node string, screen io.Writer, runTests func() error) (err error) {
	api, err := c.Client("")
	if err != nil {
		return err
	}
	if _, err := api.CoreV1().Nodes().Get(ctx, node, metav1.GetOptions{}); err != nil {
		return fmt.Errorf("-pods-on: %w", err)
	}
	defer func() {
		_, removal := c.Kubectl("delete", "--ignore-not-found", "mutatingadmissionpolicybinding,mutatingadmissionpolicy", "conformance-placement")
		err = errors.Join(err, removal)
	}()
	if _, err := c.Apply("default", fmt.Sprintf(placementPolicy, node)); err != nil {
		return fmt.Errorf("create the placement policy: %w", err)
	}
	if err := waitForPlacementPolicy(ctx, c); err != nil {
		return err
	}
	pods, err := watchPods(ctx, api)
	if err != nil {
		return err
	}
	created := make(chan map[types.UID]podPlacement, 1)
	go func() { created <- collectPlacements(pods.ResultChan()) }()
	err = runTests()
	if err == nil && ctx.Err() == nil && len(created) > 0 {
		err = errors.New("the watch of pods ended before the tests, so their placement is unknown")
	}
	pods.Stop()
	if err != nil {
		return err
	}
	ran, err := checkPlacements(<-created, node)
	fmt.Fprintf(screen, "%d pods ran on %s\n", ran, node)
	return err
}

// waitForPlacementPolicy waits until every peer applies the policy.
func waitForPlacementPolicy(ctx context.Context, c testbed.Cluster) error {
	probe := &v1.Pod{ObjectMeta: metav1.ObjectMeta{GenerateName: "probe-"}, Spec: v1.PodSpec{Containers: []v1.Container{{Name: "c", Image: "tripod.local/pause:1"}}}}
	for i := 1; i <= testbed.Hosts; i++ {
		api, err := c.Client(c.Addr(i))
		if err != nil {
			return err
		}
		var last error
		err = wait.PollUntilContextTimeout(ctx, time.Second, 2*time.Minute, true, func(context.Context) (bool, error) {
			var pod *v1.Pod
			pod, last = api.CoreV1().Pods("default").Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			return last == nil && len(pod.Spec.NodeSelector) > 0, nil
		})
		if err != nil {
			return fmt.Errorf("peer %d does not apply the placement policy: %w", i, errors.Join(err, last))
		}
	}
	return nil
}

// watchPods watches the changes of all pods from now on.
func watchPods(ctx context.Context, api kubernetes.Interface) (watch.Interface, error) {
	now, err := api.CoreV1().Pods("").List(ctx, metav1.ListOptions{Limit: 1})
	if err != nil {
		return nil, fmt.Errorf("list pods: %w", err)
	}
	return watchtools.NewRetryWatcherWithContext(ctx, now.ResourceVersion, cache.NewListWatchFromClient(api.CoreV1().RESTClient(), "pods", "", fields.Everything()))
}

// podPlacement says which node a pod was bound to, if any, and whether a container of it was created.
type podPlacement struct {
	name, node string
	ran        bool
}

// collectPlacements records the pods that are created until events is closed.
func collectPlacements(events <-chan watch.Event) map[types.UID]podPlacement {
	pods := map[types.UID]podPlacement{}
	for e := range events {
		pod, ok := e.Object.(*v1.Pod)
		if !ok {
			continue
		}
		if before, known := pods[pod.UID]; known || e.Type == watch.Added {
			ran := slices.ContainsFunc(pod.Status.ContainerStatuses, func(s v1.ContainerStatus) bool { return s.ContainerID != "" })
			pods[pod.UID] = podPlacement{pod.Namespace + "/" + pod.Name, pod.Spec.NodeName, before.ran || ran}
		}
	}
	return pods
}

// checkPlacements counts the pods that ran on the node. It is an error if none did, or if a pod was bound to another node.
func checkPlacements(pods map[types.UID]podPlacement, node string) (ran int, err error) {
	for _, p := range pods {
		if p.node != "" && p.node != node {
			err = errors.Join(err, fmt.Errorf("pod %s was bound to %s instead of %s", p.name, p.node, node))
		} else if p.ran {
			ran++
		}
	}
	if ran == 0 {
		err = errors.Join(err, fmt.Errorf("no pod ran on %s", node))
	}
	return ran, err
}
