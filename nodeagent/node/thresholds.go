package node

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
)

// Kubelet's eviction signals.
const (
	memoryAvailable      = "memory.available"
	pidAvailable         = "pid.available"
	bytesAvailableSuffix = ".available"  // suffix for nodefs or imagefs
	inodesFreeSuffix     = ".inodesFree" // suffix for nodefs or imagefs
)

// Thresholds maps eviction signals to the amount that must stay available. A missing signal uses its default.
type Thresholds map[string]Threshold

// Threshold is an absolute amount or a percentage of capacity.
type Threshold struct {
	percent        float64
	amount         uint64
	configuredText string
}

// Kubelet's defaults; it has none for PIDs.
var defaultThresholds = Thresholds{
	memoryAvailable:      {amount: 100 << 20, configuredText: "100Mi"},
	"nodefs.available":   {percent: 10, configuredText: "10%"},
	"nodefs.inodesFree":  {percent: 5, configuredText: "5%"},
	"imagefs.available":  {percent: 15, configuredText: "15%"},
	"imagefs.inodesFree": {percent: 5, configuredText: "5%"},
	pidAvailable:         {percent: 5, configuredText: "5%"},
}

// Eviction holds the eviction settings other than the hard thresholds. The zero value is valid.
type Eviction struct {
	Soft    Thresholds               // soft thresholds; no defaults
	SoftFor map[string]time.Duration // grace period of each soft threshold
	Reclaim Thresholds               // minimum reclaim above a threshold that resolves a shortage; no defaults
	// Lasts is the pressure transition period: how long a shortage must be over before its condition clears, so that
	// taints do not flap. Zero means five minutes.
	Lasts time.Duration
	// VolumeSpace, if set, returns the bytes of a directory's file system that are reserved for persistent volumes.
	// Eviction cannot free them, so percentages refer to the remaining space.
	VolumeSpace func(dir string) uint64
	// Trash, if set, is the part of VolumeSpace that counts as available.
	Trash Trash
	// EndedLogs, if set, also counts as available.
	EndedLogs EndedLogs
}

// Trash is the disk space of deleted volumes.
type Trash interface {
	// TrashOn returns the bytes that can be freed on a directory's file system.
	TrashOn(dir string) uint64
	// ReclaimTrash frees space in the background until the file system has the given number of bytes available.
	ReclaimTrash(dir string, available uint64)
}

// ParseThresholds parses quantities or percentages, as in kubelet's evictionHard. As in kubelet, 0 and 100% disable a
// threshold.
func ParseThresholds(m map[string]string) (Thresholds, error) {
	out := Thresholds{}
	for name, s := range m {
		if _, ok := defaultThresholds[name]; !ok {
			return nil, fmt.Errorf("%q is not one of %s", name, strings.Join(slices.Sorted(maps.Keys(defaultThresholds)), ", "))
		}
		t := Threshold{configuredText: strings.TrimSpace(s)}
		if p, ok := strings.CutSuffix(t.configuredText, "%"); ok {
			f, err := strconv.ParseFloat(p, 64)
			if err != nil || !(f >= 0 && f <= 100) {
				return nil, fmt.Errorf("%s: %q is not a percentage from 0%% to 100%%", name, s)
			}
			if f < 100 {
				t.percent = f
			}
		} else {
			q, err := resource.ParseQuantity(t.configuredText)
			if err != nil || q.Sign() < 0 {
				return nil, fmt.Errorf("%s: %q is not a quantity such as 1Gi, or a percentage such as 10%%", name, s)
			}
			t.amount = uint64(q.Value())
		}
		out[name] = t
	}
	return out, nil
}

// absoluteAmount returns the threshold as an amount, given the resource's capacity.
func (h Threshold) absoluteAmount(capacity uint64) uint64 {
	return max(h.amount, uint64(float64(capacity)*h.percent/100))
}

func (t Thresholds) get(signal string) Threshold {
	if own, ok := t[signal]; ok {
		return own
	}
	return defaultThresholds[signal]
}

// Left returns the amount that must stay available for a signal, given the resource's capacity.
func (t Thresholds) Left(signal string, capacity uint64) uint64 {
	return t.thresholdForCapacity(signal, capacity).absoluteAmount(capacity)
}
