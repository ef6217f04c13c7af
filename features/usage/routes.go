package usage

import (
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ReportRoute returns a node's current measurements.
var ReportRoute = hostapi.Define[hostapi.None, Report](hostapi.Spec{
	Method: "GET", Path: "/operations/usage", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxResponseBytes: 1 << 20,
})

// Report is what a node has measured. A peer must not trust its names, sizes or numbers.
type Report struct {
	// Load is nil if the node cannot measure it. Its CPU usage is the mean since the previous report.
	Load     *Load            `json:"load,omitempty"`
	Volumes  []VolumeReport   `json:"volumes,omitempty"`
	Pools    []PoolReport     `json:"pools,omitempty"`
	Warnings []health.Warning `json:"warnings,omitempty"`
	// Starting is set while Warnings may be incomplete, because noded has not run all its checks yet.
	Starting bool `json:"starting,omitempty"`
}

// Space is an amount of bytes or inodes. It leaves out what a file system reserves, so the sum is the usable capacity.
type Space struct {
	Used      int64 `json:"used"`
	Available int64 `json:"available"`
}

// Capacity returns the sum of the used and the available space.
func (s Space) Capacity() int64 { return s.Used + s.Available }

// IsValid reports whether s is a measurement. The upper limit of 32 PiB lets callers compute percentages in an int64.
func (s Space) IsValid() bool {
	const limit = 1 << 55
	return s.Used >= 0 && s.Available >= 0 && s.Used < limit && s.Available < limit && s.Capacity() > 0
}

// VolumeReport describes the file system of a mounted PVC.
type VolumeReport struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Bytes     Space  `json:"bytes"`
	Inodes    Space  `json:"inodes,omitzero"`
}

// PoolReport describes a storage pool. A volume counts with its full size.
type PoolReport struct {
	Name  string `json:"name"`
	Bytes Space  `json:"bytes"`
	// Failing is set if the pool has a problem, which may have prevented the measurement.
	Failing bool `json:"failing,omitempty"`
}

// MaxWarnings is how many warnings of one node the peers keep.
const MaxWarnings = 32

// BoundWarnings returns the most urgent of a node's warnings that the peers relay. Each has the node as its host, the
// catalog's severity, short and printable texts, and neither a time nor a next step.
func BoundWarnings(node string, warnings []health.Warning) (bounded []health.Warning) {
	shorten := func(text string, maxBytes int) string { return health.Truncate(health.Printable(text), maxBytes) }
	for _, w := range warnings {
		if definition, _ := health.Lookup(w.Code); definition.Relay != health.RelayNever {
			bounded = append(bounded, health.Warning{
				Code: w.Code, Severity: definition.Severity, Host: node, Subject: shorten(w.Subject, 128), Message: shorten(w.Message, 512),
			})
		}
	}
	health.Sort(bounded)
	return slices.Clone(bounded[:min(len(bounded), MaxWarnings)])
}
