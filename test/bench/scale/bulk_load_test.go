//go:build system

package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
)

const (
	opsPerTransaction = 64
	// workloadsPerBatch bounds how far the control plane's caches fall behind the store: by about 10,000 pods.
	workloadsPerBatch = 670
)

// loadWorkloads writes running pods and their owners through the etcd API, and spreads the pods over a range of nodes.
//
// The controllers keep running. They would delete pods whose owner is missing, and create pods for an owner whose pods
// they have not seen yet. Each owner is therefore first stored as an inactive placeholder with its final UID, and is
// replaced when the controllers have seen its dependents.
func (c *cluster) loadWorkloads(ctx context.Context, workloads []*testpods.Workload, firstNode, nodes int) error {
	loaded := 0
	for batch := range slices.Chunk(workloads, workloadsPerBatch) {
		var pods, sets, deployments, setPlaceholders, deploymentPlaceholders []func() clientv3.Op
		for _, w := range batch {
			set, deployment := w.ReplicaSet(), w.Deployment()
			sets, setPlaceholders = append(sets, putOwner(set)), append(setPlaceholders, putOwner(replicaSetPlaceholder(set)))
			deployments, deploymentPlaceholders = append(deployments, putOwner(deployment)), append(deploymentPlaceholders, putOwner(deploymentPlaceholder(deployment)))
			for replica := range w.Replicas {
				node, slot := firstNode+loaded%nodes, loaded/nodes
				loaded++
				pods = append(pods, func() clientv3.Op {
					pod := w.Pod(replica, node, slot)
					return clientv3.OpPut(testpods.Key(pod), string(testpods.Encode(pod)))
				})
			}
		}
		err := sequence(ctx, c.writeAll(deploymentPlaceholders), c.writeAll(setPlaceholders), c.awaitControllers,
			c.writeAll(pods), c.awaitControllers, c.writeAll(sets), c.awaitControllers, c.writeAll(deployments))
		if err != nil {
			return err
		}
		c.pods += len(pods)
	}
	return c.awaitControllers(ctx)
}

// loadServices writes Services and their IPAddresses through the etcd API. The Kubernetes API would take quadratic time,
// because its allocator counts all addresses for each new one. A dry run provides the defaults and the managed fields.
func (c *cluster) loadServices(ctx context.Context, workloads []*testpods.Workload) error {
	template, _ := serviceOf(testpods.NewWorkload(0))
	template.Name = "template"
	if err := retry(ctx, func(ctx context.Context) error {
		created, err := c.admin().CoreV1().Services(template.Namespace).Create(ctx, template, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil {
			template = created
		}
		return err
	}); err != nil {
		return err
	}
	var addresses, services []func() clientv3.Op
	for _, w := range workloads {
		s, number := serviceOf(w)
		if s == nil {
			continue
		}
		ip := fmt.Sprintf("10.96.%d.%d", 1+number/250, 1+number%250)
		s.UID, s.CreationTimestamp, s.ManagedFields, s.Spec = uuid.NewUUID(), metav1.Now(), template.ManagedFields, template.Spec
		s.Spec.Selector, s.Spec.ClusterIP, s.Spec.ClusterIPs = w.Selector(), ip, []string{ip}
		address := &networkingv1.IPAddress{
			ObjectMeta: metav1.ObjectMeta{Name: ip, UID: uuid.NewUUID(), CreationTimestamp: s.CreationTimestamp,
				Labels: map[string]string{networkingv1.LabelIPAddressFamily: string(corev1.IPv4Protocol), networkingv1.LabelManagedBy: "ipallocator.k8s.io"}},
			Spec: networkingv1.IPAddressSpec{ParentRef: &networkingv1.ParentReference{Resource: "services", Namespace: s.Namespace, Name: s.Name}},
		}
		addresses = append(addresses, put("/registry/ipaddresses/"+ip, "networking.k8s.io/v1", address))
		services = append(services, put("/registry/services/specs/"+s.Namespace+"/"+s.Name, "v1", s))
	}
	return sequence(ctx, c.writeAll(addresses), c.awaitControllers, c.writeAll(services))
}

func put(key, apiVersion string, o testpods.Message) func() clientv3.Op {
	return func() clientv3.Op { return clientv3.OpPut(key, string(testpods.EncodeAs(apiVersion, o))) }
}

func putOwner(owner interface {
	metav1.Object
	testpods.Message
}) func() clientv3.Op {
	return put(testpods.Key(owner), "apps/v1", owner)
}

// A placeholder is being deleted, so its controller neither creates nor releases dependents. It selects nothing, so its
// status does not change. Its finalizer keeps an update from completing the deletion.
var placeholderSelector = &metav1.LabelSelector{MatchLabels: map[string]string{"placeholder": "true"}}

func placeholderMeta(final metav1.ObjectMeta) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: final.Namespace, Name: final.Name, UID: final.UID, DeletionTimestamp: new(metav1.Now()), Finalizers: []string{"bench.example/placeholder"}}
}

func replicaSetPlaceholder(final *appsv1.ReplicaSet) *appsv1.ReplicaSet {
	return &appsv1.ReplicaSet{ObjectMeta: placeholderMeta(final.ObjectMeta), Spec: appsv1.ReplicaSetSpec{Replicas: new(int32(0)), Selector: placeholderSelector},
		Status: appsv1.ReplicaSetStatus{TerminatingReplicas: new(int32(0))}}
}

func deploymentPlaceholder(final *appsv1.Deployment) *appsv1.Deployment {
	return &appsv1.Deployment{ObjectMeta: placeholderMeta(final.ObjectMeta),
		Spec:   appsv1.DeploymentSpec{Replicas: new(int32(0)), Selector: placeholderSelector, ProgressDeadlineSeconds: new(int32(math.MaxInt32))},
		Status: appsv1.DeploymentStatus{Conditions: final.Status.Conditions[:1]}}
}

// transactionLimits returns the number of changes in a transaction, and the number of concurrent transactions.
func (c *cluster) transactionLimits() (size, workers int) {
	if c.side == report.Upstream {
		// It expects one change per revision. Its informers can resume within a revision, and miss the rest of it.
		return 1, 64
	}
	return opsPerTransaction, 3
}

// writeValues implements hollow.Store.
func (c *cluster) writeValues(ctx context.Context, values map[string][]byte) (revision int64, err error) {
	var ops []clientv3.Op
	for key, value := range values {
		ops = append(ops, clientv3.OpPut(key, string(value)))
	}
	response, err := c.store().Txn(ctx).Then(ops...).Commit()
	if err != nil {
		return 0, err
	}
	return response.Header.Revision, nil
}

func (c *cluster) writeAll(changes []func() clientv3.Op) func(context.Context) error {
	size, workers := c.transactionLimits()
	transactions := slices.Collect(slices.Chunk(changes, size))
	return func(ctx context.Context) error {
		return c.inParallel(ctx, workers, len(transactions), func(ctx context.Context, i int) error {
			var ops []clientv3.Op
			for _, change := range transactions[i] {
				ops = append(ops, change())
			}
			return retry(ctx, func(ctx context.Context) error {
				_, err := c.store().Txn(ctx).Then(ops...).Commit()
				return err
			})
		})
	}
}

// awaitControllers returns when the controllers have seen all earlier Deployments, ReplicaSets and pods. That is the case
// when a new Deployment counts its pod.
func (c *cluster) awaitControllers(ctx context.Context) error {
	name := fmt.Sprintf("barrier-%d", c.progress.Add(1))
	labels, deployments := map[string]string{"barrier": name}, c.admin().AppsV1().Deployments(metav1.NamespaceDefault)
	err := create(ctx, deployments.Create, &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels},
			Spec: corev1.PodSpec{SchedulerName: "none", Containers: []corev1.Container{{Name: "none", Image: "none"}}}},
	}})
	if err != nil {
		return err
	}
	counted := false
	return retry(ctx, func(ctx context.Context) error {
		d, err := deployments.Get(ctx, name, metav1.GetOptions{})
		if counted = counted || err == nil && d.Status.Replicas > 0; !counted {
			return cmp.Or(err, errors.New("the controllers have not caught up"))
		}
		if err := deployments.Delete(ctx, name, metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
			return err
		}
		return nil
	})
}
