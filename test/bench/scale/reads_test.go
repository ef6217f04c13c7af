//go:build system

package scale

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
)

// measureEndpointChanges switches the readiness of one pod behind a Service off and on.
func (c *cluster) measureEndpointChanges(ctx context.Context) error {
	w := testpods.NewWorkload(0)
	pods := c.admin().CoreV1().Pods(w.Namespace)
	list, err := pods.List(ctx, metav1.ListOptions{LabelSelector: labels.FormatLabels(w.Selector())})
	if err != nil {
		return err
	}
	if len(list.Items) == 0 {
		return fmt.Errorf("the Deployment %s has no pods", w.Name)
	}
	var delays []time.Duration
	u, err := c.usageDuring(func() error {
		for _, ready := range slices.Repeat([]corev1.ConditionStatus{corev1.ConditionFalse, corev1.ConditionTrue}, 5) {
			began, want := time.Now(), c.nodes.SliceEvents.Load()+int64(c.run.Nodes)
			patch := fmt.Appendf(nil, `{"status":{"conditions":[{"type":"Ready","status":%[1]q},{"type":"ContainersReady","status":%[1]q}]}}`, ready)
			if err := retry(ctx, func(ctx context.Context) error {
				_, err := pods.Patch(ctx, list.Items[0].Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
				return err
			}); err != nil {
				return err
			}
			for c.nodes.SliceEvents.Load() < want {
				if sleep(ctx, time.Millisecond) != nil {
					return fmt.Errorf("%d nodes have not received an endpoint change", want-c.nodes.SliceEvents.Load())
				}
			}
			delays = append(delays, time.Since(began))
			c.progress.Add(1)
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.record(report.EndpointDelay, quantileMs(delays, 0.5))
	c.recordCPUAboveIdle(report.EndpointCPU, u, len(delays))
	return nil
}

func (c *cluster) measureLists(ctx context.Context) error {
	namespace := testpods.NewWorkload(0).Namespace
	for _, list := range []struct {
		metric report.Metric
		times  int
		read   func(context.Context) error
	}{
		{report.NamespaceList, 20, func(ctx context.Context) error { return c.listPods(ctx, namespace) }},
		{report.ClusterList, 3, func(ctx context.Context) error { return c.listPods(ctx, metav1.NamespaceAll) }},
		{report.NodeSync, 1, c.nodes.RestartOne},
	} {
		var slowest time.Duration
		for range list.times {
			began := time.Now()
			if err := retry(ctx, list.read); err != nil {
				return err
			}
			slowest = max(slowest, time.Since(began))
			c.progress.Add(1)
		}
		c.record(list.metric, figure.Milliseconds(slowest))
	}
	return c.settle(ctx)
}

// listPods reads an unpaginated, uncompressed protobuf list without decoding it.
func (c *cluster) listPods(ctx context.Context, namespace string) error {
	body, err := c.admin().CoreV1().RESTClient().Get().Namespace(namespace).Resource("pods").SetHeader("Accept-Encoding", "identity").Stream(ctx)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(io.Discard, body)
	return err
}
