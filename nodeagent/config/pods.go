package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// MemorySwap configures whether pods may use swap.
type MemorySwap struct {
	SwapBehavior string `json:"swapBehavior"` // NoSwap, LimitedSwap
}

// CrashLoopBackOff configures the delay before a container that keeps failing is restarted.
type CrashLoopBackOff struct {
	MaxContainerRestartPeriod Value `json:"maxContainerRestartPeriod"`
}

// MaxRestartDelay returns the parsed MaxContainerRestartPeriod.
func (c Config) MaxRestartDelay() (time.Duration, error) {
	value := c.CrashLoopBackOff.MaxContainerRestartPeriod
	d, err := time.ParseDuration(string(value))
	if err != nil || d < time.Second || d > 5*time.Minute {
		return 0, fmt.Errorf("crashLoopBackOff.maxContainerRestartPeriod: %q is not a duration from 1s to 5m", value)
	}
	return d, nil
}

// Thresholds returns the parsed EvictionHard.
func (c Config) Thresholds() (node.Thresholds, error) {
	return parseThresholds("evictionHard", c.EvictionHard)
}

func parseThresholds(key string, values map[string]Value) (node.Thresholds, error) {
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

// Eviction returns the parsed eviction settings other than EvictionHard.
func (c Config) Eviction() (node.Eviction, error) {
	soft, softErr := parseThresholds("evictionSoft", c.EvictionSoft)
	reclaim, reclaimErr := parseThresholds("evictionMinimumReclaim", c.EvictionMinimumReclaim)
	transition, transitionErr := parseDuration("evictionPressureTransitionPeriod", c.EvictionPressureTransitionPeriod)
	e := node.Eviction{Soft: soft, Reclaim: reclaim, Lasts: max(transition, time.Second), SoftFor: map[string]time.Duration{}}
	errs := []error{softErr, reclaimErr, transitionErr}
	for _, signal := range slices.Sorted(maps.Keys(c.EvictionSoftGracePeriod)) {
		d, err := parseDuration("evictionSoftGracePeriod: "+signal, c.EvictionSoftGracePeriod[signal])
		if _, ok := c.EvictionSoft[signal]; !ok {
			err = fmt.Errorf("evictionSoftGracePeriod: %s has no threshold in evictionSoft", signal)
		}
		e.SoftFor[signal], errs = d, append(errs, err)
	}
	for _, signal := range slices.Sorted(maps.Keys(soft)) {
		if _, ok := e.SoftFor[signal]; !ok {
			errs = append(errs, fmt.Errorf("evictionSoft: %s has no grace period in evictionSoftGracePeriod, such as {%s: 1m}", signal, signal))
		}
	}
	return e, errors.Join(errs...)
}

// DefaultSysctls returns DefaultPodSysctls with the values as strings.
func (c Config) DefaultSysctls() map[string]string {
	out := make(map[string]string, len(c.DefaultPodSysctls))
	for name, value := range c.DefaultPodSysctls {
		out[name] = string(value)
	}
	return out
}

// ShutdownGrace returns the parsed ShutdownGracePeriod.
func (c Config) ShutdownGrace() (time.Duration, error) {
	return parseDuration("shutdownGracePeriod", c.ShutdownGracePeriod)
}

// QuotaPeriod returns the parsed CPUCFSQuotaPeriod. With whole milliseconds, every CPU limit is a whole number of
// microseconds, so rounding cannot give a pod less than its containers, which cgroup v1 refuses.
func (c Config) QuotaPeriod() (time.Duration, error) {
	d, err := time.ParseDuration(string(c.CPUCFSQuotaPeriod))
	if err != nil || d < time.Millisecond || d > time.Second || d%time.Millisecond != 0 {
		return 0, fmt.Errorf("cpuCFSQuotaPeriod: %q is not a whole number of milliseconds from 1ms to 1s", c.CPUCFSQuotaPeriod)
	}
	return d, nil
}

// ThrottlingFactor returns the parsed MemoryThrottlingFactor. Zero disables throttling.
func (c Config) ThrottlingFactor() (float64, error) {
	f, err := strconv.ParseFloat(string(c.MemoryThrottlingFactor), 64)
	if err != nil || !(f >= 0 && f <= 1) {
		return 0, fmt.Errorf("memoryThrottlingFactor: %q is not a number from 0 to 1", c.MemoryThrottlingFactor)
	}
	return f, nil
}

// ContainerLogMaxBytes returns the parsed ContainerLogMaxSize. The lower bound catches a missing unit, and "m" for "M".
func (c Config) ContainerLogMaxBytes() (int64, error) {
	q, err := resource.ParseQuantity(string(c.ContainerLogMaxSize))
	if size := q.AsApproximateFloat64(); err != nil || !(size >= 1<<10 && size <= 1<<40) {
		return 0, fmt.Errorf("containerLogMaxSize: %q is not a size from 1Ki to 1Ti, such as 10Mi", c.ContainerLogMaxSize)
	}
	return q.Value(), nil
}

// EndedContainerLogLimits returns the parsed EndedContainerLogMaxAge and EndedContainerLogMaxSize. Either may be zero.
func (c Config) EndedContainerLogLimits() (maxAge time.Duration, maxBytes int64, err error) {
	maxAge, err = time.ParseDuration(string(c.EndedContainerLogMaxAge))
	if err != nil || maxAge < 0 {
		return 0, 0, fmt.Errorf("endedContainerLogMaxAge: %q is not a duration such as 168h, or 0 to keep no logs", c.EndedContainerLogMaxAge)
	}
	q, err := resource.ParseQuantity(string(c.EndedContainerLogMaxSize))
	if size := q.AsApproximateFloat64(); err != nil || size != 0 && !(size >= 1<<20 && size <= 1<<40) {
		return 0, 0, fmt.Errorf("endedContainerLogMaxSize: %q is not a size from 1Mi to 1Ti, or 0 to keep no logs", c.EndedContainerLogMaxSize)
	}
	return maxAge, q.Value(), nil
}

func parseDuration(key string, v Value) (time.Duration, error) {
	d, err := time.ParseDuration(string(v))
	if err != nil || d < 0 || d > 24*time.Hour {
		return 0, fmt.Errorf("%s: %q is not a duration of at most 24h, such as 90s or 2m", key, v)
	}
	return d, nil
}

// minPodPIDs leaves room for the sandbox and for runc's threads.
const minPodPIDs = 10

// validatePods checks the settings for pod limits, eviction and shutdown.
func (c Config) validatePods(bad func(key, format string, args ...any)) error {
	if c.EvictionMaxPodGracePeriod < 0 {
		bad("evictionMaxPodGracePeriod", "%d seconds is negative", c.EvictionMaxPodGracePeriod)
	}
	if n := c.PodPidsLimit; n < -1 {
		bad("podPidsLimit", "%d is not a number of processes, or -1 for no limit", n)
	} else if n > 0 && n < minPodPIDs {
		bad("podPidsLimit", "%d is too few, because the runtime's threads also count while a container starts: give %d or more, or -1 for no limit", n, minPodPIDs)
	}
	if n := int64(c.UserNamespaces.IDsPerPod); n < userns.Unit || n%userns.Unit != 0 || n > 1<<31 {
		bad("userNamespaces.idsPerPod", "%d is not a multiple of %d, up to %d", n, userns.Unit, int64(1<<31))
	}
	if c.ContainerLogMaxFiles < 2 {
		bad("containerLogMaxFiles", "%d is too few, because the current file also counts: give 2 or more", c.ContainerLogMaxFiles)
	}
	_, logSize := c.ContainerLogMaxBytes()
	_, _, endedLogs := c.EndedContainerLogLimits()
	_, hard := c.Thresholds()
	_, others := c.Eviction()
	_, grace := c.ShutdownGrace()
	_, factor := c.ThrottlingFactor()
	_, restartDelay := c.MaxRestartDelay()
	_, quotaPeriod := c.QuotaPeriod()
	return errors.Join(hard, others, grace, factor, logSize, endedLogs, restartDelay, quotaPeriod)
}
