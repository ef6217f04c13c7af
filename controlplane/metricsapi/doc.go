// Package metricsapi implements the resource metrics API (metrics.k8s.io) for `kubectl top` and the
// HorizontalPodAutoscaler, in place of metrics-server. Each peer serves it independently by scraping the nodes'
// /metrics/resource, and stores nothing.
//
// A node is scraped only when a client requests its metrics or those of one of its pods, and at most every ten seconds.
// A CPU rate needs two samples, so the first response after 90 idle seconds takes a second.
//
// A node that does not respond within two seconds is omitted, or reported with metrics that are up to a minute old. It
// is still scraped, but requests do not wait for it again until it has responded in time. A node whose Ready condition
// is Unknown is not scraped.
//
// This package provides the REST storage. Package apiserver installs it, and hides it while another server provides the
// group.
package metricsapi
