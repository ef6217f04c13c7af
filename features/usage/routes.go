package usage

import (
	"time"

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

// BoundWarnings returns the most urgent of a node's warnings, with short and printable texts, and with the node as their host.
func BoundWarnings(node string, warnings []health.Warning) []health.Warning {
	bounded := append([]health.Warning(nil), warnings...)
	shorten := func(text string, maxBytes int) string { return health.Truncate(health.Printable(text), maxBytes) }
	for i, w := range bounded {
		if _, err := w.Since.MarshalJSON(); err != nil { // One such time would keep the peers from copying their state.
			w.Since = time.Time{}
		}
		bounded[i] = health.Warning{
			Code: health.Code(shorten(string(w.Code), 64)), Severity: health.Severity(shorten(string(w.Severity), 16)), Host: node,
			Subject: shorten(w.Subject, 128), Message: shorten(w.Message, 512), Since: w.Since, NextStep: shorten(w.NextStep, 512),
		}
	}
	health.Sort(bounded)
	return append([]health.Warning(nil), bounded[:min(len(bounded), MaxWarnings)]...)
}
