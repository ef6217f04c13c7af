package hardening

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/api/security"
)

const (
	// pidWarningThreshold leaves room for peaks, because the preview takes only one sample.
	pidWarningThreshold = security.PodPIDLimit / 2
	parallelNodeQueries = 16
)

// newPIDLimitCheck counts the processes and threads of the pods on each node that would get the profile's limit. The
// warnings name the nodes that did not answer.
func newPIDLimitCheck(ctx context.Context, kube kubernetes.Interface, nodes []*corev1.Node) (check workloadCheck, warnings []string) {
	var mu sync.Mutex
	counts := map[types.NamespacedName]uint64{}
	workqueue.ParallelizeUntil(ctx, parallelNodeQueries, len(nodes), func(i int) {
		if r, ok := nodeReport(nodes[i]); ok && r.PodPidsLimit >= 0 {
			return
		}
		ofNode, err := fetchThreadCounts(ctx, kube, nodes[i].Name)
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("the pods of node %s were not checked against the PID limit: %v", nodes[i].Name, err))
		}
		maps.Copy(counts, ofNode)
	})
	slices.Sort(warnings)
	return func(w workload) string {
		pod := types.NamespacedName{Namespace: w.object.GetNamespace(), Name: w.object.GetName()}
		if w.kind != "Pod" || counts[pod] < pidWarningThreshold {
			return ""
		}
		return fmt.Sprintf("pod %s has %d processes and threads; the limit is %d", pod.Name, counts[pod], security.PodPIDLimit)
	}, warnings
}

// fetchThreadCounts reads a node's cAdvisor metrics, because the summary API omits threads, which the limit counts.
func fetchThreadCounts(ctx context.Context, kube kubernetes.Interface, node string) (map[types.NamespacedName]uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	b, err := kube.CoreV1().RESTClient().Get().Resource("nodes").Name(node).SubResource("proxy").Suffix("metrics", "cadvisor").DoRaw(ctx)
	if err != nil {
		return nil, err
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(b))
	if err != nil {
		return nil, fmt.Errorf("parse the node's metrics: %w", err)
	}
	counts := map[types.NamespacedName]uint64{}
	for _, series := range families["container_threads"].GetMetric() {
		labels := map[string]string{}
		for _, l := range series.GetLabel() {
			labels[l.GetName()] = l.GetValue()
		}
		// The largest series of a pod is that of its own cgroup, which includes its containers.
		pod := types.NamespacedName{Namespace: labels["namespace"], Name: labels["pod"]}
		counts[pod] = max(counts[pod], uint64(series.GetGauge().GetValue()))
	}
	return counts, nil
}
