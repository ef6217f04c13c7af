package metricsapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternalversion "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/metrics/pkg/apis/metrics"
)

// Config holds the dependencies of New.
type Config struct {
	Nodes corelisters.NodeLister
	Pods  corelisters.PodLister
	// Transport must verify the nodes' certificates and be authorized to get nodes/metrics.
	Transport http.RoundTripper
}

// New returns the two resources as REST storage for k8s.io/apiserver. Destroying either one stops scraping for both.
func New(c Config) (*Nodes, *Pods) {
	ctx, cancel := context.WithCancel(context.Background())
	s := metricsSource{c.Nodes, c.Pods, newScraper(ctx, c.Transport), cancel}
	return &Nodes{s}, &Pods{s}
}

// metricsSource holds the state that both resources share.
type metricsSource struct {
	nodes   corelisters.NodeLister
	pods    corelisters.PodLister
	scraper *scraper
	cancel  context.CancelFunc
}

// Destroy implements rest.Storage.
func (s metricsSource) Destroy() { s.cancel() }

type lister[T metav1.Object] interface {
	List(labels.Selector) ([]T, error)
}

// filteringLister is implemented by the pod table's lister, which then does not decode the excluded pods.
type filteringLister[T metav1.Object] interface {
	ListExcept(selector labels.Selector, excluded func(metav1.Object) bool) ([]T, error)
}

// listMatching lists the objects that match o. The only selectable fields are the name and namespace; the API server
// rejects others.
func listMatching[T metav1.Object](source lister[T], o *metainternalversion.ListOptions) ([]T, error) {
	byLabel := o.LabelSelector
	if byLabel == nil {
		byLabel = labels.Everything()
	}
	excluded := func(x metav1.Object) bool {
		return o.FieldSelector != nil && !o.FieldSelector.Empty() &&
			!o.FieldSelector.Matches(fields.Set{"metadata.name": x.GetName(), "metadata.namespace": x.GetNamespace()})
	}
	if filtering, ok := source.(filteringLister[T]); ok {
		return filtering.ListExcept(byLabel, excluded)
	}
	all, err := source.List(byLabel)
	return slices.DeleteFunc(all, func(x T) bool { return excluded(x) }), err
}

func objectMeta(of metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: of.GetName(), Namespace: of.GetNamespace(), Labels: of.GetLabels(), CreationTimestamp: metav1.Now()}
}

// noMetricsError returns the NotFound error for an object that exists but has no metrics.
func noMetricsError(resource, name string, why error) error {
	err := apierrors.NewNotFound(metrics.Resource(resource), name)
	err.ErrStatus.Message += ": " + why.Error()
	return err
}

func missingMetricsReason(node string, f nodeUsage) error {
	if f.err != nil {
		return fmt.Errorf("cannot scrape node %s: %w", node, f.err)
	}
	return fmt.Errorf("node %s has not measured it yet: try again in %s", node, cacheTTL)
}

// newTable returns a table with the same columns as metrics-server's, because scripts may parse them.
func newTable() *metav1.Table {
	return &metav1.Table{ColumnDefinitions: []metav1.TableColumnDefinition{
		{Name: "Name", Type: "string", Format: "name", Description: "Name of the node or pod"},
		{Name: "cpu", Type: "string", Format: "quantity", Description: "CPU usage, averaged over the window"},
		{Name: "memory", Type: "string", Format: "quantity", Description: "Working set"},
		{Name: "Window", Type: "string", Format: "duration", Description: "Time over which CPU usage was measured"},
	}}
}

func tableCells(name string, window time.Duration, usage v1.ResourceList) []any {
	return []any{name, usage.Cpu().String(), usage.Memory().String(), window.String()}
}
