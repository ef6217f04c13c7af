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

// Pods is the resource of PodMetrics.
type Pods struct{ source }

// New implements rest.Storage.
func (*Pods) New() runtime.Object { return &metrics.PodMetrics{} }

// NewList implements rest.Lister.
func (*Pods) NewList() runtime.Object { return &metrics.PodMetricsList{} }

// NamespaceScoped implements rest.Scoper.
func (*Pods) NamespaceScoped() bool { return true }

// GetSingularName implements rest.SingularNameProvider; it is what `kubectl get` is given.
func (*Pods) GetSingularName() string { return "podmetrics" }

// Get implements rest.Getter.
func (r *Pods) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	p, err := r.pods.Pods(request.NamespaceValue(ctx)).Get(name)
	if err != nil {
		return nil, apierrors.NewNotFound(metrics.Resource("pods"), name) // a cache has no other error
	}
	if len(running(p)) == 0 {
		return nil, noFigures("pods", name, errors.New("no container of it runs"))
	}
	all, err := r.figures(ctx, []*v1.Pod{p})
	if err != nil {
		return nil, err
	}
	m, ok := podMetrics(p, all[p.Spec.NodeName])
	if !ok {
		return nil, noFigures("pods", name, unread(p.Spec.NodeName, all[p.Spec.NodeName]))
	}
	return &m, nil
}

// List implements rest.Lister. Pods without figures are left out.
func (r *Pods) List(ctx context.Context, o *metainternalversion.ListOptions) (runtime.Object, error) {
	pods, err := selected(r.pods.Pods(request.NamespaceValue(ctx)).List, o)
	if err != nil {
		return nil, err
	}
	pods = slices.DeleteFunc(pods, func(p *v1.Pod) bool { return len(running(p)) == 0 })
	slices.SortFunc(pods, func(a, b *v1.Pod) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	all, err := r.figures(ctx, pods)
	if err != nil {
		return nil, err
	}
	out := &metrics.PodMetricsList{Items: []metrics.PodMetrics{}}
	for _, p := range pods {
		// Of its own node alone: another one cannot speak for a pod.
		if m, ok := podMetrics(p, all[p.Spec.NodeName]); ok {
			out.Items = append(out.Items, m)
		}
	}
	return out, nil
}

// figures are those of the nodes that have these pods.
func (r *Pods) figures(ctx context.Context, pods []*v1.Pod) (map[string]figures, error) {
	nodes := map[string]*v1.Node{}
	for _, p := range pods {
		if n, err := r.nodes.Get(p.Spec.NodeName); err == nil {
			nodes[n.Name] = n
		}
	}
	return r.reader.figures(ctx, slices.Collect(maps.Values(nodes)))
}

// running are the containers of a pod that run.
func running(p *v1.Pod) (out []*v1.ContainerStatus) {
	for _, list := range [][]v1.ContainerStatus{p.Status.InitContainerStatuses, p.Status.ContainerStatuses, p.Status.EphemeralContainerStatuses} {
		for i := range list {
			if list[i].State.Running != nil {
				out = append(out, &list[i])
			}
		}
	}
	return out
}

// podMetrics is false unless all containers that run have figures: an autoscaler would take a part for the whole.
func podMetrics(p *v1.Pod, f figures) (metrics.PodMetrics, bool) {
	m := metrics.PodMetrics{ObjectMeta: meta(p), Timestamp: metav1.NewTime(f.at)}
	for _, c := range running(p) {
		u, ok := f.of[subject{p.Namespace, p.Name, c.Name}]
		// Figures of one that started earlier are those of the container, or pod, that had this name before.
		if !ok || !u.started.IsZero() && u.started.Unix() < c.State.Running.StartedAt.Unix() {
			return metrics.PodMetrics{}, false
		}
		m.Containers = append(m.Containers, metrics.ContainerMetrics{Name: c.Name, Usage: u.list()})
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
	t := table()
	for i := range all {
		m, sum := &all[i], v1.ResourceList{}
		for _, c := range m.Containers {
			for name, q := range c.Usage {
				q.Add(sum[name])
				sum[name] = q
			}
		}
		t.Rows = append(t.Rows, metav1.TableRow{Cells: cells(m.Name, m.Window.Duration, sum), Object: runtime.RawExtension{Object: m}})
	}
	return t, nil
}
