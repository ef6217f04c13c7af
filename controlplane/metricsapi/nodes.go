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

// Nodes is the REST storage of NodeMetrics.
type Nodes struct{ metricsSource }

// New implements rest.Storage.
func (*Nodes) New() runtime.Object { return &metrics.NodeMetrics{} }

// NewList implements rest.Lister.
func (*Nodes) NewList() runtime.Object { return &metrics.NodeMetricsList{} }

// NamespaceScoped implements rest.Scoper.
func (*Nodes) NamespaceScoped() bool { return false }

// GetSingularName implements rest.SingularNameProvider. It is the name that users pass to `kubectl get`.
func (*Nodes) GetSingularName() string { return "nodemetrics" }

// Get implements rest.Getter.
func (r *Nodes) Get(ctx context.Context, name string, _ *metav1.GetOptions) (runtime.Object, error) {
	n, err := r.nodes.Get(name)
	if err != nil {
		return nil, apierrors.NewNotFound(metrics.Resource("nodes"), name) // a lister returns no other error
	}
	all, err := r.scraper.usageByNode(ctx, []*v1.Node{n})
	if err != nil {
		return nil, err
	}
	m, ok := nodeMetrics(n, all[name])
	if !ok {
		return nil, noMetricsError("nodes", name, missingMetricsReason(name, all[name]))
	}
	return &m, nil
}

// List implements rest.Lister. Nodes without metrics are omitted.
func (r *Nodes) List(ctx context.Context, o *metainternalversion.ListOptions) (runtime.Object, error) {
	nodes, err := listMatching(r.nodes, o)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(nodes, func(a, b *v1.Node) int { return strings.Compare(a.Name, b.Name) })
	all, err := r.scraper.usageByNode(ctx, nodes)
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

func nodeMetrics(n *v1.Node, f nodeUsage) (metrics.NodeMetrics, bool) {
	u, ok := f.byContainer[containerKey{}]
	return metrics.NodeMetrics{ObjectMeta: objectMeta(n), Timestamp: metav1.NewTime(f.measuredAt), Window: metav1.Duration{Duration: u.window}, Usage: u.resourceList()}, ok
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
	t := newTable()
	for i := range all {
		m := &all[i]
		t.Rows = append(t.Rows, metav1.TableRow{Cells: tableCells(m.Name, m.Window.Duration, m.Usage), Object: runtime.RawExtension{Object: m}})
	}
	return t, nil
}
