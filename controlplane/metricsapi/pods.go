package metricsapi

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternalversion "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/metrics/pkg/apis/metrics"
)

// Pods is the REST storage of PodMetrics.
type Pods struct{ metricsSource }

// New implements rest.Storage.
func (*Pods) New() runtime.Object { return &metrics.PodMetrics{} }

// NewList implements rest.Lister.
func (*Pods) NewList() runtime.Object { return &metrics.PodMetricsList{} }

// NamespaceScoped implements rest.Scoper.
func (*Pods) NamespaceScoped() bool { return true }

// GetSingularName implements rest.SingularNameProvider. It is the name that users pass to `kubectl get`.
func (*Pods) GetSingularName() string { return "podmetrics" }

// Get implements rest.Getter.
func (r *Pods) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	p, err := r.pods.Pods(request.NamespaceValue(ctx)).Get(name)
	if err != nil {
		return nil, apierrors.NewNotFound(metrics.Resource("pods"), name) // a lister returns no other error
	}
	if len(runningContainers(p)) == 0 {
		return nil, noMetricsError("pods", name, errors.New("the pod has no running container"))
	}
	all, err := r.usageByNode(ctx, []*v1.Pod{p})
	if err != nil {
		return nil, err
	}
	m, ok := podMetrics(p, all[p.Spec.NodeName])
	if !ok {
		return nil, noMetricsError("pods", name, missingMetricsReason(p.Spec.NodeName, all[p.Spec.NodeName]))
	}
	return &m, nil
}

// List implements rest.Lister. Pods without metrics are omitted.
func (r *Pods) List(ctx context.Context, o *metainternalversion.ListOptions) (runtime.Object, error) {
	pods, err := listMatching(r.pods.Pods(request.NamespaceValue(ctx)), o)
	if err != nil {
		return nil, err
	}
	pods = slices.DeleteFunc(pods, func(p *v1.Pod) bool { return len(runningContainers(p)) == 0 })
	slices.SortFunc(pods, func(a, b *v1.Pod) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	all, err := r.usageByNode(ctx, pods)
	if err != nil {
		return nil, err
	}
	out := &metrics.PodMetricsList{Items: []metrics.PodMetrics{}}
	for _, p := range pods {
		// Only trust the pod's own node for its metrics.
		if m, ok := podMetrics(p, all[p.Spec.NodeName]); ok {
			out.Items = append(out.Items, m)
		}
	}
	return out, nil
}

// usageByNode returns the usage that the nodes of these pods report.
func (r *Pods) usageByNode(ctx context.Context, pods []*v1.Pod) (map[string]nodeUsage, error) {
	nodes := map[string]*v1.Node{}
	for _, p := range pods {
		if n, err := r.nodes.Get(p.Spec.NodeName); err == nil {
			nodes[n.Name] = n
		}
	}
	return r.scraper.usageByNode(ctx, slices.Collect(maps.Values(nodes)))
}

// runningContainers returns the statuses of a pod's running containers.
func runningContainers(p *v1.Pod) (out []*v1.ContainerStatus) {
	for _, list := range [][]v1.ContainerStatus{p.Status.InitContainerStatuses, p.Status.ContainerStatuses, p.Status.EphemeralContainerStatuses} {
		for i := range list {
			if list[i].State.Running != nil {
				out = append(out, &list[i])
			}
		}
	}
	return out
}

// podMetrics returns false unless every running container has metrics, because an autoscaler would mistake a partial
// sum for the total.
func podMetrics(p *v1.Pod, f nodeUsage) (metrics.PodMetrics, bool) {
	m := metrics.PodMetrics{ObjectMeta: objectMeta(p), Timestamp: metav1.NewTime(f.measuredAt)}
	for _, c := range runningContainers(p) {
		u, ok := f.byContainer[containerKey{p.Namespace, p.Name, c.Name}]
		// Metrics with an earlier start time belong to a previous container or pod of the same name.
		if !ok || !u.startedAt.IsZero() && u.startedAt.Unix() < c.State.Running.StartedAt.Unix() {
			return metrics.PodMetrics{}, false
		}
		m.Containers = append(m.Containers, metrics.ContainerMetrics{Name: c.Name, Usage: u.resourceList()})
		m.Window.Duration = max(m.Window.Duration, u.window)
	}
	return m, true
}

// ConvertToTable implements rest.TableConvertor. A row has the sum of a pod's containers.
func (*Pods) ConvertToTable(_ context.Context, o, _ runtime.Object) (*metav1.Table, error) {
	var all []metrics.PodMetrics
	switch o := o.(type) {
	case *metrics.PodMetrics:
		all = append(all, *o)
	case *metrics.PodMetricsList:
		all = o.Items
	}
	t := newTable()
	for i := range all {
		m, sum := &all[i], v1.ResourceList{}
		for _, c := range m.Containers {
			for name, q := range c.Usage {
				q.Add(sum[name])
				sum[name] = q
			}
		}
		t.Rows = append(t.Rows, metav1.TableRow{Cells: tableCells(m.Name, m.Window.Duration, sum), Object: runtime.RawExtension{Object: m}})
	}
	return t, nil
}
