package node

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	// correctedPerDay is the rate of corrected errors at which a memory controller gets a warning. Healthy memory has
	// occasional ones.
	correctedPerDay = 10
	day             = 24 * time.Hour
)

// memoryChecker reads the counters of the kernel's EDAC drivers, which start at zero when the host boots.
type memoryChecker struct {
	sysfs       string
	controllers map[string]*correctedErrors
}

// correctedErrors follows the counter of one memory controller.
type correctedErrors struct {
	count int64
	// latest has the times of the last correctedPerDay errors that occurred while noded was running, oldest first.
	latest []time.Time
}

func (c *memoryChecker) check(now time.Time) (warnings []health.Warning) {
	if c.controllers == nil {
		c.controllers = map[string]*correctedErrors{}
	}
	for _, dir := range glob(c.sysfs, "devices/system/edac/mc/mc[0-9]*") {
		name, corrected := filepath.Base(dir), leadingNumber(attribute(dir, "ce_count"))
		if uncorrected := leadingNumber(attribute(dir, "ue_count")); uncorrected > 0 {
			warnings = append(warnings, health.Newf(health.MemoryUncorrectedErrors, "", "data in memory may be corrupt: the controller %s has an uncorrected error count of %d%s",
				name, uncorrected, listMembers("modules", modulesWithErrors(dir, "dimm_ue_count"))).WithSubject(name))
		}
		if c.controllers[name] == nil {
			c.controllers[name] = &correctedErrors{count: corrected}
		}
		// The average survives a restart of noded, but would hide a burst after a long uptime.
		days := max(1, float64(leadingNumber(attribute(dir, "seconds_since_reset")))/day.Seconds())
		if burst := c.controllers[name].observe(corrected, now); burst || float64(corrected)/days >= correctedPerDay {
			warnings = append(warnings, health.Newf(health.MemoryCorrectedErrors, "", "the memory controller %s has corrected %d errors, with %d or more in a day%s",
				name, corrected, correctedPerDay, listMembers("modules", modulesWithErrors(dir, "dimm_ce_count"))).WithSubject(name))
		}
	}
	return warnings
}

// observe records the counter, and reports whether it has grown by correctedPerDay during the last day.
func (e *correctedErrors) observe(count int64, now time.Time) bool {
	if count < e.count { // An operator has reset the counters.
		e.count, e.latest = 0, nil
	}
	e.latest = append(e.latest, slices.Repeat([]time.Time{now}, int(min(count-e.count, correctedPerDay)))...)
	e.count, e.latest = count, e.latest[max(0, len(e.latest)-correctedPerDay):]
	return len(e.latest) == correctedPerDay && now.Sub(e.latest[0]) < day
}

// modulesWithErrors describes the modules or ranks of a controller whose counter of that name is not zero.
func modulesWithErrors(controller, counter string) (modules []string) {
	for _, dir := range slices.Concat(glob(controller, "dimm[0-9]*"), glob(controller, "rank[0-9]*")) {
		if count := leadingNumber(attribute(dir, counter)); count > 0 {
			label := strings.TrimSpace(health.Printable(attribute(dir, "dimm_label")))
			modules = append(modules, fmt.Sprintf("%s (%d)", cmp.Or(label, filepath.Base(dir)), count))
		}
	}
	return modules
}
