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

// Kubelet's names for what may run short.
const (
	memoryAvailable = "memory.available"
	pidAvailable    = "pid.available"
	bytesAvailable  = ".available"  // after nodefs or imagefs
	inodesFree      = ".inodesFree" // likewise
)

// Thresholds is what must be left of resources, by kubelet's signals. Where one says
// nothing, its default holds.
type Thresholds map[string]Threshold

// Threshold is an amount, or a part of what there is.
type Threshold struct {
	percent float64
	amount  uint64
	text    string
}

// Kubelet's defaults; it has none for PIDs.
var defaultThresholds = Thresholds{
	memoryAvailable:      {amount: 100 << 20, text: "100Mi"},
	"nodefs.available":   {percent: 10, text: "10%"},
	"nodefs.inodesFree":  {percent: 5, text: "5%"},
	"imagefs.available":  {percent: 15, text: "15%"},
	"imagefs.inodesFree": {percent: 5, text: "5%"},
	pidAvailable:         {percent: 5, text: "5%"},
}

// Eviction says when the node is short of something, beyond its hard thresholds. Its zero value adds nothing.
type Eviction struct {
	Soft    Thresholds               // no defaults
	SoftFor map[string]time.Duration // how long less than Soft may be left, by signal
	Reclaim Thresholds               // how much more than a threshold must be left for a shortage to be over; no defaults
	// Lasts is how long a resource must have been there again before that is told: the taints that follow would come and
	// go otherwise. 0: five minutes.
	Lasts time.Duration
	// VolumeSpace returns the bytes of a directory's file system that are reserved for persistent volumes. No
	// eviction frees them, so percentages refer to the rest. nil: none.
	VolumeSpace func(dir string) uint64
}

// ParseThresholds reads them as kubelet's evictionHard: a quantity, or a percentage.
// 0, and as there 100%, is none.
func ParseThresholds(m map[string]string) (Thresholds, error) {
	out := Thresholds{}
	for name, s := range m {
		if _, ok := defaultThresholds[name]; !ok {
			return nil, fmt.Errorf("%q is not one of %s", name, strings.Join(slices.Sorted(maps.Keys(defaultThresholds)), ", "))
		}
		t := Threshold{text: strings.TrimSpace(s)}
		if p, ok := strings.CutSuffix(t.text, "%"); ok {
			f, err := strconv.ParseFloat(p, 64)
			if err != nil || !(f >= 0 && f <= 100) {
				return nil, fmt.Errorf("%s: %q is not a percentage from 0%% to 100%%", name, s)
			}
			if f < 100 {
				t.percent = f
			}
		} else {
			q, err := resource.ParseQuantity(t.text)
			if err != nil || q.Sign() < 0 {
				return nil, fmt.Errorf("%s: %q is not a quantity such as 1Gi, or a percentage such as 10%%", name, s)
			}
			t.amount = uint64(q.Value())
		}
		out[name] = t
	}
	return out, nil
}

// of is the threshold where there is all of a resource.
func (h Threshold) of(all uint64) uint64 { return max(h.amount, uint64(float64(all)*h.percent/100)) }

func (t Thresholds) get(signal string) Threshold {
	if own, ok := t[signal]; ok {
		return own
	}
	return defaultThresholds[signal]
}

// Left is how much must be left of what there is all of, by a signal's threshold.
func (t Thresholds) Left(signal string, all uint64) uint64 { return t.forTotal(signal, all).of(all) }
