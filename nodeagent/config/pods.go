package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// MemorySwap says whether pods swap.
type MemorySwap struct {
	SwapBehavior string `json:"swapBehavior"` // NoSwap, LimitedSwap
}

// Thresholds is EvictionHard.
func (c Config) Thresholds() (node.Thresholds, error) {
	return thresholds("evictionHard", c.EvictionHard)
}

func thresholds(key string, values map[string]Value) (node.Thresholds, error) {
	m := map[string]string{}
	for k, v := range values {
		m[k] = string(v)
	}
	t, err := node.ParseThresholds(m)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return t, nil
}

// Eviction is what the other keys of eviction say.
func (c Config) Eviction() (node.Eviction, error) {
	soft, softErr := thresholds("evictionSoft", c.EvictionSoft)
	reclaim, reclaimErr := thresholds("evictionMinimumReclaim", c.EvictionMinimumReclaim)
	lasts, lastsErr := duration("evictionPressureTransitionPeriod", c.EvictionPressureTransitionPeriod)
	e := node.Eviction{Soft: soft, Reclaim: reclaim, Lasts: max(lasts, time.Second), SoftFor: map[string]time.Duration{}}
	errs := []error{softErr, reclaimErr, lastsErr}
	for _, signal := range slices.Sorted(maps.Keys(c.EvictionSoftGracePeriod)) {
		d, err := duration("evictionSoftGracePeriod: "+signal, c.EvictionSoftGracePeriod[signal])
		if _, ok := c.EvictionSoft[signal]; !ok {
			err = fmt.Errorf("evictionSoftGracePeriod: %s has no threshold in evictionSoft", signal)
		}
		e.SoftFor[signal], errs = d, append(errs, err)
	}
	for _, signal := range slices.Sorted(maps.Keys(soft)) {
		if _, ok := e.SoftFor[signal]; !ok {
			errs = append(errs, fmt.Errorf("evictionSoft: %s has no time in evictionSoftGracePeriod, such as {%s: 1m}", signal, signal))
		}
	}
	return e, errors.Join(errs...)
}

// ShutdownGrace is ShutdownGracePeriod.
func (c Config) ShutdownGrace() (time.Duration, error) {
	return duration("shutdownGracePeriod", c.ShutdownGracePeriod)
}

// ThrottlingFactor is MemoryThrottlingFactor; 0: none.
func (c Config) ThrottlingFactor() (float64, error) {
	f, err := strconv.ParseFloat(string(c.MemoryThrottlingFactor), 64)
	if err != nil || !(f >= 0 && f <= 1) {
		return 0, fmt.Errorf("memoryThrottlingFactor: %q is not a number from 0 to 1", c.MemoryThrottlingFactor)
	}
	return f, nil
}

func duration(key string, v Value) (time.Duration, error) {
	d, err := time.ParseDuration(string(v))
	if err != nil || d < 0 || d > 24*time.Hour {
		return 0, fmt.Errorf("%s: %q is not a time such as 90s or 2m, of a day at most", key, v)
	}
	return d, nil
}

// fewestPIDs leaves room for the sandbox and for runc's threads.
const fewestPIDs = 10

// validatePods checks the keys that say how pods are kept and ended.
func (c Config) validatePods(bad func(key, format string, args ...any)) error {
	if c.EvictionMaxPodGracePeriod < 0 {
		bad("evictionMaxPodGracePeriod", "%d seconds are less than none", c.EvictionMaxPodGracePeriod)
	}
	if n := c.PodPidsLimit; n < -1 {
		bad("podPidsLimit", "%d is not a number of processes, or -1 for any", n)
	} else if n > 0 && n < fewestPIDs {
		bad("podPidsLimit", "%d is too few, since the runtime's threads count too while a container starts: give %d or more, or -1 for any", n, fewestPIDs)
	}
	if n := int64(c.UserNamespaces.IDsPerPod); n < userns.Unit || n%userns.Unit != 0 || n > 1<<31 {
		bad("userNamespaces.idsPerPod", "%d is not a multiple of %d, up to %d", n, userns.Unit, int64(1<<31))
	}
	_, hard := c.Thresholds()
	_, others := c.Eviction()
	_, grace := c.ShutdownGrace()
	_, factor := c.ThrottlingFactor()
	return errors.Join(hard, others, grace, factor)
}
