package stats

import dto "github.com/prometheus/client_model/go"

// Resource is n in the form of /metrics/resource, which the peers read for metrics.k8s.io, as metrics-server does:
// https://kubernetes.io/docs/reference/instrumentation/node-metrics. n is nil for a measurement that failed.
func Resource(n *Node) []*dto.MetricFamily {
	var p page
	p.add("resource_scrape_error", "1 if the node could not be measured.", nil, flag(n == nil))
	if n == nil {
		return p.sorted()
	}
	// Each sample has the time that it was taken at: rates are computed from it.
	use := func(of string, l labels, g Group) {
		at := new(g.At.UnixMilli())
		p.add(of+"_cpu_usage_seconds_total", "Processor time used, in seconds.", l, g.CPU.Seconds()).TimestampMs = at
		p.add(of+"_memory_working_set_bytes", "Memory in use, without files that nobody reads.", l, float64(g.WorkingSet)).TimestampMs = at
		p.add(of+"_swap_usage_bytes", "Swap in use.", l, float64(g.Swap)).TimestampMs = at
	}
	use("node", nil, n.Group)
	told := map[[2]string]bool{}
	for _, pod := range n.Pods {
		// A pod that was deleted by force may still end while the next of its name runs.
		name := [2]string{pod.Ref.Namespace, pod.Ref.Name}
		if told[name] {
			continue
		}
		told[name] = true
		of := labels{}.with("namespace", pod.Ref.Namespace, "pod", pod.Ref.Name)
		use("pod", of, pod.Group)
		for _, c := range pod.Containers {
			l := of.with("container", c.Name)
			use("container", l, c.Group)
			p.add("container_start_time_seconds", "When the container started, in seconds since 1970.", l, epoch(c.Started))
			if c.SwapLimit != nil {
				p.add("container_swap_limit_bytes", "Swap that the container may use.", l, float64(*c.SwapLimit)).TimestampMs = new(c.At.UnixMilli())
			}
		}
	}
	return p.sorted()
}
