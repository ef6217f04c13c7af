package stats

import dto "github.com/prometheus/client_model/go"

// Resource converts n to the /metrics/resource format, which the peers scrape for metrics.k8s.io, as metrics-server
// does: https://kubernetes.io/docs/reference/instrumentation/node-metrics. n is nil if the measurement failed.
func Resource(n *Node) []*dto.MetricFamily {
	var p metricSet
	p.add("resource_scrape_error", "1 if the node could not be measured.", nil, boolToFloat(n == nil))
	if n == nil {
		return p.sorted()
	}
	// Each sample carries its timestamp, from which clients compute rates.
	addUsage := func(of string, l labels, g Group) {
		at := new(g.At.UnixMilli())
		p.add(of+"_cpu_usage_seconds_total", "CPU time used, in seconds.", l, g.CPU.Seconds()).TimestampMs = at
		p.add(of+"_memory_working_set_bytes", "Memory in use, excluding inactive page cache.", l, float64(g.WorkingSet)).TimestampMs = at
		p.add(of+"_swap_usage_bytes", "Swap in use.", l, float64(g.Swap)).TimestampMs = at
	}
	addUsage("node", nil, n.Group)
	seen := map[[2]string]bool{}
	for _, pod := range n.Pods {
		// A force-deleted pod may still be terminating while a new pod of the same name runs.
		name := [2]string{pod.Ref.Namespace, pod.Ref.Name}
		if seen[name] {
			continue
		}
		seen[name] = true
		of := labels{}.with("namespace", pod.Ref.Namespace, "pod", pod.Ref.Name)
		addUsage("pod", of, pod.Group)
		for _, c := range pod.Containers {
			l := of.with("container", c.Name)
			addUsage("container", l, c.Group)
			p.add("container_start_time_seconds", "When the container started, in seconds since 1970.", l, unixSeconds(c.Started))
			if c.SwapLimit != nil {
				p.add("container_swap_limit_bytes", "Swap that the container may use.", l, float64(*c.SwapLimit)).TimestampMs = new(c.At.UnixMilli())
			}
		}
	}
	return p.sorted()
}
