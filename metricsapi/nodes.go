package metricsapi

import (
	"context"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternalversion "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/metrics/pkg/apis/metrics"
)

// Nodes is the resource of NodeMetrics.
type Nodes struct{ source }

// New implements rest.Storage.
func (*Nodes) New() runtime.Object { return &metrics.NodeMetrics{} }

// NewList implements rest.Lister.
func (*Nodes) NewList() runtime.Object { return &metrics.NodeMetricsList{} }

// NamespaceScoped implements rest.Scoper.
func (*Nodes) NamespaceScoped() bool { return false }

// GetSingularName implements rest.SingularNameProvider; it is what `kubectl get` is given.
func (*Nodes) GetSingularName() string { return "nodemetrics" }

// Get implements rest.Getter.
func (r *Nodes) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	n, err := r.nodes.Get(name)
	if err != nil {
		return nil, apierrors.NewNotFound(metrics.Resource("nodes"), name) // a cache has no other error
	}
	all, err := r.reader.figures(ctx, []*v1.Node{n})
	if err != nil {
		return nil, err
	}
	m, ok := nodeMetrics(n, all[name])
	if !ok {
		return nil, noFigures("nodes", name, unread(name, all[name]))
	}
	return &m, nil
}

// List implements rest.Lister. Nodes without figures are left out.
func (r *Nodes) List(ctx context.Context, o *metainternalversion.ListOptions) (runtime.Object, error) {
	nodes, err := selected(r.nodes.List, o)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(nodes, func(a, b *v1.Node) int { return strings.Compare(a.Name, b.Name) })
	all, err := r.reader.figures(ctx, nodes)
	if err != nil {
		return nil, err
	}
	out := &metrics.NodeMetricsList{Items: []metrics.NodeMetrics{}}
	for _, n := range nodes {
		if m, ok := nodeMetrics(n, all[n.Name]); ok {
			out.Items = append(out.Items, m)
		}
	}
	return out, nil
}

func nodeMetrics(n *v1.Node, f figures) (metrics.NodeMetrics, bool) {
	u, ok := f.of[subject{}]
	return metrics.NodeMetrics{ObjectMeta: meta(n), Timestamp: metav1.NewTime(f.at), Window: metav1.Duration{Duration: u.window}, Usage: u.list()}, ok
}

// ConvertToTable implements rest.TableConvertor.
func (*Nodes) ConvertToTable(_ context.Context, o, _ runtime.Object) (*metav1.Table, error) {
	var all []metrics.NodeMetrics
	switch o := o.(type) {
	case *metrics.NodeMetrics:
		all = append(all, *o)
	case *metrics.NodeMetricsList:
		all = o.Items
	}
	t := table()
	for i := range all {
		m := &all[i]
		t.Rows = append(t.Rows, metav1.TableRow{Cells: cells(m.Name, m.Window.Duration, m.Usage), Object: runtime.RawExtension{Object: m}})
	}
	return t, nil
}
