package autoscaler

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// settingsConfigMap is the optional ConfigMap in kube-system that overrides the defaults.
const settingsConfigMap = "cluster-autoscaler-settings"

// settings holds the cluster-wide configuration. docs/availability/autoscaling.md describes each key.
type settings struct {
	scanInterval, newPodDelay, provisionTime         time.Duration
	initialBackoff, maxBackoff                       time.Duration
	unneededTime, delayAfterAdd, delayAfterFailure   time.Duration
	delayAfterTaint, evictionTime                    time.Duration
	utilizationThreshold, gpuUtilizationThreshold    float64
	maxGraceSeconds, maxDrains, maxScaleDowns        int
	expendableCutoff                                 int32
	scaleDownEnabled, skipSystemPods                 bool
	skipLocalStorage, skipCustomOwners, skipLocalPVs bool
}

// defaultSettings returns the defaults of upstream's cluster-autoscaler 1.36.
func defaultSettings() settings {
	return settings{
		scanInterval: 10 * time.Second, provisionTime: 15 * time.Minute,
		initialBackoff: 5 * time.Minute, maxBackoff: 30 * time.Minute,
		unneededTime: 10 * time.Minute, delayAfterAdd: 10 * time.Minute, delayAfterFailure: 3 * time.Minute,
		delayAfterTaint: 5 * time.Second, evictionTime: 2 * time.Minute,
		utilizationThreshold: 0.5, gpuUtilizationThreshold: 0.5,
		maxGraceSeconds: 600, maxDrains: 1, maxScaleDowns: 10, expendableCutoff: -10,
		scaleDownEnabled: true, skipSystemPods: true, skipLocalStorage: true, skipCustomOwners: true, skipLocalPVs: true,
	}
}

// parsers returns, for each key, a function that validates a value and stores it in s.
func (s *settings) parsers() map[string]func(string) error {
	return map[string]func(string) error{
		"scan-interval":                          durationParser(&s.scanInterval, time.Second),
		"new-pod-scale-up-delay":                 durationParser(&s.newPodDelay, 0),
		"max-node-provision-time":                durationParser(&s.provisionTime, time.Second),
		"initial-node-group-backoff-duration":    durationParser(&s.initialBackoff, time.Second),
		"max-node-group-backoff-duration":        durationParser(&s.maxBackoff, time.Second),
		"scale-down-unneeded-time":               durationParser(&s.unneededTime, 0),
		"scale-down-delay-after-add":             durationParser(&s.delayAfterAdd, 0),
		"scale-down-delay-after-failure":         durationParser(&s.delayAfterFailure, 0),
		"node-delete-delay-after-taint":          durationParser(&s.delayAfterTaint, time.Second),
		"max-pod-eviction-time":                  durationParser(&s.evictionTime, time.Second),
		"scale-down-utilization-threshold":       fractionParser(&s.utilizationThreshold),
		"scale-down-gpu-utilization-threshold":   fractionParser(&s.gpuUtilizationThreshold),
		"max-graceful-termination-sec":           countParser(&s.maxGraceSeconds),
		"max-drain-parallelism":                  countParser(&s.maxDrains),
		"max-scale-down-parallelism":             countParser(&s.maxScaleDowns),
		"expendable-pods-priority-cutoff":        priorityParser(&s.expendableCutoff),
		"scale-down-enabled":                     boolParser(&s.scaleDownEnabled),
		"skip-nodes-with-system-pods":            boolParser(&s.skipSystemPods),
		"skip-nodes-with-local-storage":          boolParser(&s.skipLocalStorage),
		"skip-nodes-with-custom-controller-pods": boolParser(&s.skipCustomOwners),
		"skip-nodes-with-local-volumes":          boolParser(&s.skipLocalPVs),
	}
}

// parseSettings returns usable settings even with an error: an invalid key keeps its default.
func parseSettings(data map[string]string) (settings, error) {
	s := defaultSettings()
	parsers := s.parsers()
	var problems []string
	for _, key := range slices.Sorted(maps.Keys(data)) {
		value := strings.TrimSpace(strings.TrimPrefix(data[key], "\ufeff"))
		if parse := parsers[key]; parse == nil {
			problems = append(problems, key+" is not a known key")
		} else if err := parse(value); err != nil {
			problems = append(problems, fmt.Sprintf("%s is %.40q, but %v", key, value, err))
		}
	}
	if len(problems) > 0 {
		return s, fmt.Errorf("the autoscaler's settings are invalid (%s): run `kubectl -n kube-system edit configmap %s`",
			strings.Join(problems[:min(len(problems), 5)], "; "), settingsConfigMap)
	}
	return s, nil
}

// backoff returns how long to leave a host alone after a number of consecutive failures.
func (s settings) backoff(failures int) time.Duration {
	if failures <= 0 {
		return 0
	}
	wait := s.initialBackoff
	for ; failures > 1 && wait < s.maxBackoff; failures-- {
		wait += min(wait, s.maxBackoff-wait)
	}
	return wait
}

func durationParser(field *time.Duration, minimum time.Duration) func(string) error {
	return func(text string) error {
		value, err := time.ParseDuration(text)
		if err != nil || value < minimum {
			return fmt.Errorf("must be a duration of at least %v, such as 10m", minimum)
		}
		*field = value
		return nil
	}
}

func fractionParser(field *float64) func(string) error {
	return func(text string) error {
		if value, err := strconv.ParseFloat(text, 64); err == nil && value >= 0 && value <= 1 {
			*field = value
			return nil
		}
		return errors.New("must be a number from 0 to 1")
	}
}

func countParser(field *int) func(string) error {
	return func(text string) error {
		value, err := strconv.ParseInt(text, 10, 32)
		if err != nil || value < 1 {
			return errors.New("must be a positive integer")
		}
		*field = int(value)
		return nil
	}
}

func priorityParser(field *int32) func(string) error {
	return func(text string) error {
		value, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return errors.New("must be a 32-bit integer")
		}
		*field = int32(value)
		return nil
	}
}

func boolParser(field *bool) func(string) error {
	return func(text string) error {
		value, err := strconv.ParseBool(text)
		if err != nil {
			return errors.New("must be true or false")
		}
		*field = value
		return nil
	}
}
