//go:build system

package scale

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
)

const (
	nodesPerStep        = 1000
	workloadsPerService = 3
	servicesPerPolicy   = 4
	maxServices         = 10_000
	// maxPendingPods limits the pods that are being scheduled and started while the cluster fills through the API.
	maxPendingPods = 300
)

// fill grows the cluster to the size of the current run.
func (c *cluster) fill(ctx context.Context) error {
	began := time.Now()
	term, err := c.raftTerm(ctx)
	if err != nil {
		return err
	}
	if err := c.deleteProbePods(ctx); err != nil {
		return err
	}
	if c.side == report.Cost {
		err = c.fillInStages(ctx)
	} else {
		err = c.fillTo(ctx, c.run.Nodes, c.run.Pods)
	}
	if err != nil {
		return err
	}
	if c.lastTerm, err = c.raftTerm(ctx); err != nil {
		return err
	}
	c.fillElections += c.lastTerm - term
	c.record(report.FillTime, time.Since(began).Seconds())
	c.record(c.run.FillElections(), float64(c.fillElections))
	c.record(report.Services, float64(c.services.Load()))
	c.record(report.Policies, float64(c.policies.Load()))
	return nil
}

// fillTo adds nodes and pods up to the given numbers, and waits until the nodes are running.
func (c *cluster) fillTo(ctx context.Context, nodes, pods int) error {
	if c.bulkLoad {
		began := time.Now()
		c.nodes.SetQuiet(true)
		c.nodes.Pause()
		if err := c.nodes.Load(ctx, nodes); err != nil {
			return fmt.Errorf("load the nodes: %w", err)
		}
		c.logf("loaded the nodes in %.1f s", time.Since(began).Seconds())
	}
	started := c.nodes.StartedPods.Load()
	for c.pods < pods {
		if err := c.grow(ctx, min(pods/c.podsPerNode, c.pods/c.podsPerNode+nodesPerStep)); err != nil {
			return err
		}
	}
	if err := sequence(ctx, c.awaitEndpointSlices, c.resumeNodes, c.awaitSchedulableNodes, c.awaitWorkloadPods, c.awaitStreams); err != nil {
		return err
	}
	if n := c.nodes.StartedPods.Load() - started; c.bulkLoad && n > 0 {
		return fmt.Errorf("the controllers replaced %d of the loaded pods", n)
	}
	return nil
}

// grow fills the given number of nodes with workloads. It registers those that do not exist yet.
func (c *cluster) grow(ctx context.Context, nodes int) error {
	firstNode := c.pods / c.podsPerNode
	var workloads []*testpods.Workload
	for missing := nodes*c.podsPerNode - c.pods; missing > 0; c.workloads++ {
		w := testpods.NewWorkload(c.workloads)
		w.Replicas = min(w.Replicas, missing)
		workloads, missing = append(workloads, w), missing-w.Replicas
	}
	forEachWorkload := func(f func(context.Context, *testpods.Workload) error) error {
		return c.inParallel(ctx, 16, len(workloads), func(ctx context.Context, i int) error { return f(ctx, workloads[i]) })
	}
	for _, step := range []struct {
		name string
		run  func() error
	}{
		{"nodes", func() error { return c.nodes.Register(ctx, nodes) }},
		{"namespaces", func() error { return forEachWorkload(c.createWorkloadNamespace) }},
		{"pods", func() error {
			if c.bulkLoad {
				return c.loadWorkloads(ctx, workloads, firstNode, nodes-firstNode)
			}
			return c.deployWorkloads(ctx, workloads)
		}},
		{"Services", func() error {
			if c.bulkLoad {
				if err := c.loadServices(ctx, workloads); err != nil {
					return err
				}
			}
			return forEachWorkload(c.createService)
		}},
	} {
		began := time.Now()
		if err := step.run(); err != nil {
			return fmt.Errorf("add %s: %w", step.name, err)
		}
		usage, err := c.usage()
		if err != nil {
			return err
		}
		c.logf("step to %d nodes: added %s in %.1f s; a peer has %.0f MiB; CPU time so far: peers %.0f s, benchmark %.0f s",
			nodes, step.name, time.Since(began).Seconds(), usage.residentMiB, usage.totalCPU.Seconds(), usage.ownCPU.Seconds())
	}
	return nil
}

// deployWorkloads creates Deployments, whose pods the controllers create and the nodes start.
func (c *cluster) deployWorkloads(ctx context.Context, workloads []*testpods.Workload) error {
	if err := c.nodes.Start(ctx, 0); err != nil {
		return err
	}
	if err := c.awaitSchedulableNodes(ctx); err != nil {
		return err
	}
	for _, w := range workloads {
		excess := func() int64 { return max(0, int64(c.pods-maxPendingPods)-c.nodes.ReadyPods.Load()) }
		if err := c.awaitCount(ctx, "pending pods above the limit", excess, 0); err != nil {
			return err
		}
		d := w.Deployment()
		d = &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: d.Name, Labels: d.Labels}, Spec: d.Spec}
		if err := create(ctx, c.admin().AppsV1().Deployments(w.Namespace).Create, d); err != nil {
			return err
		}
		c.pods += w.Replicas
	}
	return c.awaitWorkloadPods(ctx)
}

func (c *cluster) createNamespace(ctx context.Context, name string) error {
	core := c.admin().CoreV1()
	if err := create(ctx, core.Namespaces().Create, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}); err != nil {
		return err
	}
	return retry(ctx, func(ctx context.Context) error {
		_, err := core.ServiceAccounts(name).Get(ctx, "default", metav1.GetOptions{})
		if err == nil {
			_, err = core.ConfigMaps(name).Get(ctx, "kube-root-ca.crt", metav1.GetOptions{})
		}
		return err
	})
}

// createWorkloadNamespace creates a namespace that denies all ingress, if w is its first workload.
func (c *cluster) createWorkloadNamespace(ctx context.Context, w *testpods.Workload) error {
	if w.Index%testpods.WorkloadsPerNamespace != 0 {
		return nil
	}
	if err := c.createNamespace(ctx, w.Namespace); err != nil {
		return err
	}
	return c.createPolicy(ctx, w.Namespace, "default-deny", networkingv1.NetworkPolicySpec{})
}

func (c *cluster) createPolicy(ctx context.Context, namespace, name string, spec networkingv1.NetworkPolicySpec) error {
	c.policies.Add(1)
	return create(ctx, c.admin().NetworkingV1().NetworkPolicies(namespace).Create, &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec})
}

// serviceOf returns the workload's Service and its number, or nil if it has none.
func serviceOf(w *testpods.Workload) (*corev1.Service, int) {
	number := w.Index / workloadsPerService
	if w.Index%workloadsPerService != 0 || number >= maxServices {
		return nil, 0
	}
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: w.Namespace, Name: w.Name, Labels: w.Selector()},
		Spec:       corev1.ServiceSpec{Selector: w.Selector(), Ports: []corev1.ServicePort{{Name: "http", Port: 80, TargetPort: intstr.FromInt32(8080)}}},
	}, number
}

// createService creates the workload's NetworkPolicy and, unless it was loaded, its Service. Most workloads have neither.
func (c *cluster) createService(ctx context.Context, w *testpods.Workload) (err error) {
	service, number := serviceOf(w)
	if service == nil {
		return nil
	}
	c.services.Add(1)
	if !c.bulkLoad {
		err = create(ctx, c.admin().CoreV1().Services(w.Namespace).Create, service)
	}
	if err != nil || number%servicesPerPolicy != 0 {
		return err
	}
	return c.createPolicy(ctx, w.Namespace, w.Name, networkingv1.NetworkPolicySpec{
		PodSelector: metav1.LabelSelector{MatchLabels: w.Selector()},
		Ingress: []networkingv1.NetworkPolicyIngressRule{{
			From:  []networkingv1.NetworkPolicyPeer{{PodSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app.kubernetes.io/component": "frontend"}}}},
			Ports: []networkingv1.NetworkPolicyPort{{Port: &service.Spec.Ports[0].TargetPort}},
		}},
	})
}

// awaitEndpointSlices waits until the controllers have written at least as many Endpoints and EndpointSlices as there are
// Services.
func (c *cluster) awaitEndpointSlices(ctx context.Context) error {
	return c.awaitCount(ctx, "Services with endpoints", func() int64 {
		done := c.services.Load()
		for _, prefix := range []string{"/registry/endpointslices/team-", "/registry/services/endpoints/team-"} {
			keys, err := c.store().Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
			if err != nil {
				return 0
			}
			done = min(done, keys.Count)
		}
		return done
	}, int(c.services.Load()))
}

func (c *cluster) awaitSchedulableNodes(ctx context.Context) error {
	var pause time.Duration
	return c.awaitCount(ctx, "nodes without taints", func() (n int64) {
		time.Sleep(pause)
		pause = time.Duration(c.nodes.Len()) * time.Millisecond // The list is expensive.
		nodes, err := c.admin().CoreV1().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return 0
		}
		for i := range nodes.Items {
			if len(nodes.Items[i].Spec.Taints) == 0 {
				n++
			}
		}
		return n
	}, c.nodes.Len())
}

// resumeNodes starts the paused nodes at the current revision.
func (c *cluster) resumeNodes(ctx context.Context) error {
	if err := c.settle(ctx); err != nil {
		return err
	}
	status, err := storeStatus(ctx, c.store())
	if err != nil {
		return err
	}
	c.logf("starting the nodes' watches")
	defer c.logStartedNodes(ctx)()
	if err := retry(ctx, func(ctx context.Context) error {
		return c.nodes.Start(ctx, status.Header.Revision)
	}); err != nil {
		return fmt.Errorf("start the nodes: %w", err)
	}
	return nil
}

// logStartedNodes reports the progress of a start that takes minutes in a large cluster.
func (c *cluster) logStartedNodes(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	before, done := c.nodes.Progress.Load(), make(chan struct{})
	go func() {
		defer close(done)
		for sleep(ctx, 20*time.Second) == nil {
			c.logf("%d nodes have started (last error of a node: %v)", c.nodes.Progress.Load()-before, c.nodes.LastError())
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// rebalanceNodes spreads the nodes over all peers again after a restart. It reopens their watches gradually.
func (c *cluster) rebalanceNodes(ctx context.Context) error {
	return sequence(ctx, c.deleteProbePods, c.awaitStreams, c.awaitSpareCPU, c.resumeNodes, c.awaitWorkloadPods, c.awaitStreams)
}

func (c *cluster) awaitWorkloadPods(ctx context.Context) error {
	return c.awaitCount(ctx, "ready pods", c.nodes.ReadyPods.Load, c.pods)
}

func (c *cluster) awaitStreams(ctx context.Context) error {
	return c.awaitCount(ctx, "broken watches", c.nodes.BrokenStreams.Load, 0)
}
