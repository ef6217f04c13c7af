// Package monitoring tests examples/kube-prometheus-stack with a real Prometheus, which scrapes three peers with a
// read-only token through a rolling restart. Run it with `make suite NAME=monitoring`.
//
// Prometheus is conda-forge's, because Debian's lacks Kubernetes discovery. PROMETHEUS=FILE selects another static
// build. The Prometheus operator, Grafana and the exporters do not run. The test writes the scrape jobs that the
// operator would derive from the chart's ServiceMonitors for the API server and the kubelet.
//
// CHART=DIR is the absolute path of kube-prometheus-stack with its dependencies, and needs helm. The test then also
// loads the chart's rules, and prints every rule and dashboard query that lacks data. It fails unless expectedGaps
// has a reason for each missing series.
//
// The steps are install, scraping, dashboard, chart, restart and alerts. With KEEP=1 REUSE=1, RUN=step repeats one.
package monitoring
