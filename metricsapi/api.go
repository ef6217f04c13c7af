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

// Config is what New needs.
type Config struct {
	Nodes corelisters.NodeLister
	Pods  corelisters.PodLister
	// Transport verifies nodes, and may get their nodes/metrics.
	Transport http.RoundTripper
}

// New makes the two resources, as storage for k8s.io/apiserver. Destroying one ends the readings of both.
func New(c Config) (*Nodes, *Pods) {
	life, end := context.WithCancel(context.Background())
	s := source{c.Nodes, c.Pods, newReader(life, c.Transport), end}
	return &Nodes{s}, &Pods{s}
}

// source is what both resources are made of.
type source struct {
	nodes  corelisters.NodeLister
	pods   corelisters.PodLister
	reader *reader
	end    context.CancelFunc
}

// Destroy implements rest.Storage.
func (s source) Destroy() { s.end() }

// selected lists the objects that o selects. Of fields there are the name and the namespace; the API refuses others.
func selected[T metav1.Object](list func(labels.Selector) ([]T, error), o *metainternalversion.ListOptions) ([]T, error) {
	byLabel := o.LabelSelector
	if byLabel == nil {
		byLabel = labels.Everything()
	}
	all, err := list(byLabel)
	if o.FieldSelector != nil && !o.FieldSelector.Empty() {
		all = slices.DeleteFunc(all, func(x T) bool {
			return !o.FieldSelector.Matches(fields.Set{"metadata.name": x.GetName(), "metadata.namespace": x.GetNamespace()})
		})
	}
	return all, err
}

func meta(of metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: of.GetName(), Namespace: of.GetNamespace(), Labels: of.GetLabels(), CreationTimestamp: metav1.Now()}
}

// noFigures is the error for an object that is there, while what it uses is not known.
func noFigures(resource, name string, why error) error {
	err := apierrors.NewNotFound(metrics.Resource(resource), name)
	err.ErrStatus.Message += ": " + why.Error()
	return err
}

func unread(node string, f figures) error {
	if f.err != nil {
		return fmt.Errorf("node %s is not read: %w", node, f.err)
	}
	return fmt.Errorf("node %s has not measured it yet: ask again in %s", node, fresh)
}

// table has the columns of metrics-server's, which scripts may read.
func table() *metav1.Table {
	return &metav1.Table{ColumnDefinitions: []metav1.TableColumnDefinition{
		{Name: "Name", Type: "string", Format: "name", Description: "Name of the node or pod"},
		{Name: "cpu", Type: "string", Format: "quantity", Description: "Processors in use, as the mean over the window"},
		{Name: "memory", Type: "string", Format: "quantity", Description: "Working set"},
		{Name: "Window", Type: "string", Format: "duration", Description: "Time over which processors were measured"},
	}}
}

func cells(name string, window time.Duration, usage v1.ResourceList) []any {
	return []any{name, usage.Cpu().String(), usage.Memory().String(), window.String()}
}
