package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

const (
	smartInterval = time.Hour
	// smartRetryInterval follows the first failure of a query.
	smartRetryInterval = 5 * time.Minute
	smartTimeout       = 30 * time.Second
	// exitAsleep is the exit code for a sleeping disk, as set by --nocheck. It has no other cause.
	exitAsleep = 3
	goneText   = "has disappeared, so it has died or was removed; its warnings end when another disk is added, or when noded restarts"
)

var (
	smartctl  = hosttool.Tool{Name: "smartctl", Package: "smartmontools"}
	errAsleep = errors.New("the disk is asleep")
)

// smartChecker queries each disk once in smartInterval, one disk at a time.
type smartChecker struct {
	sysfs string
	// states has the disks of the last check. A replaced disk has another key, so it is queried at once.
	states map[disk]smartState
	// gone has the disks that have disappeared with a warning. They stay until the host has fullCount disks again.
	gone      map[disk]smartState
	fullCount int
}

// smartState is what is known about one disk.
type smartState struct {
	due time.Time
	// report is the last one, which stays valid while the disk sleeps or does not answer. It is nil if there was none.
	report *smartReport
	// failures counts the failed queries since that report, and err is the last one's error.
	failures int
	err      error
	isGone   bool
}

func (c *smartChecker) check(ctx context.Context, now time.Time) (warnings []health.Warning) {
	disks := listDisks(c.sysfs)
	if err := smartctl.Find(); err != nil && len(disks) > 0 {
		return []health.Warning{health.Newf(health.DiskUnchecked, "", "a failing disk would go unnoticed, because %v", err)}
	}
	states := make(map[disk]smartState, len(disks))
	for _, d := range disks {
		// A disk that is left asleep from the start would never be checked, and a restart of noded would end its warnings.
		state := c.states[d]
		if wake := state.due.IsZero(); wake || !now.Before(state.due) && !d.isSuspended() {
			report, err := query(ctx, d, wake)
			state = state.after(report, err, now)
		}
		states[d] = state
		warnings = append(warnings, state.warnings(d)...)
	}
	c.trackGone(disks)
	c.states = states
	for _, d := range slices.SortedFunc(maps.Keys(c.gone), func(a, b disk) int { return cmp.Compare(a.name+a.serial, b.name+b.serial) }) {
		warnings = append(warnings, c.gone[d].warnings(d)...)
	}
	return warnings
}

// trackGone keeps the warnings of a disk that has disappeared, because it has probably died. Nothing says which disk a
// new one replaces, so it only counts them. It must be called before c.states is replaced.
func (c *smartChecker) trackGone(disks []disk) {
	if len(disks) >= c.fullCount {
		c.gone = map[disk]smartState{}
	} else {
		for d, state := range c.states {
			if !slices.Contains(disks, d) && state.report != nil && len(state.warnings(d)) > 0 {
				c.gone[d] = smartState{report: state.report, isGone: true}
			}
		}
	}
	for _, d := range disks { // A disk can return under another name.
		maps.DeleteFunc(c.gone, func(old disk, _ smartState) bool { return old == d || old.serial != "" && old.identity == d.identity })
	}
	if len(c.gone) == 0 {
		c.fullCount = len(disks)
	}
}

func (s smartState) after(report *smartReport, err error, now time.Time) smartState {
	s.due = now.Add(smartInterval)
	switch {
	case err == nil:
		s.report, s.failures, s.err = report, 0, nil
	case !errors.Is(err, errAsleep):
		s.failures, s.err = s.failures+1, err
		if s.failures == 1 {
			s.due = now.Add(smartRetryInterval)
		}
	}
	return s
}

func (s smartState) warnings(d disk) (warnings []health.Warning) {
	id, lasting := d.identity, s.failures > 1
	var findings []finding
	switch {
	case s.report != nil:
		id.model = cmp.Or(s.report.Model, id.model) // The kernel cuts an ATA disk's model at 16 characters.
		id.serial = cmp.Or(s.report.Serial, id.serial)
		findings = s.report.findings()
		isError := func(f finding) bool { return f.code == health.DiskErrors }
		if s.isGone {
			findings = append(slices.DeleteFunc(findings, isError), finding{health.DiskErrors, goneText})
		} else if lasting && !slices.ContainsFunc(findings, isError) {
			findings = append(findings, finding{health.DiskErrors, "no longer answers SMART queries: " + s.err.Error()})
		}
	case lasting:
		findings = []finding{{health.DiskUnchecked, "gives no SMART data, so its failure would go unnoticed: " + s.err.Error()}}
	}
	for _, f := range findings {
		// The serial number is the subject, because the name can change when the host boots.
		warning := health.Newf(f.code, "", "the disk %s %.300s", id.describe(d.name), health.Printable(f.text))
		warnings = append(warnings, warning.WithSubject(health.Printable(cmp.Or(id.serial, d.name))))
	}
	return warnings
}

// query returns errAsleep instead of waking a disk, unless wake is set.
func query(ctx context.Context, d disk, wake bool) (*smartReport, error) {
	ctx, cancel := context.WithTimeout(ctx, smartTimeout)
	defer cancel()
	out, runErr := smartctl.Run(ctx, smartctlArguments(d, wake)...)
	// The other exit codes are bit masks, which are also set for a disk that has answered with bad values.
	switch code := hosttool.Code(runErr); {
	case code == exitAsleep:
		return nil, errAsleep
	case code < 0:
		return nil, runErr
	}
	var report smartReport
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return nil, fmt.Errorf("read the output of smartctl: %w", err)
	}
	if report.Status.Passed != nil || len(report.findings()) > 0 {
		return &report, nil
	}
	if messages := report.Smartctl.Messages; len(messages) > 0 {
		return nil, errors.New(messages[0].String)
	}
	return nil, errors.New("SMART is switched off or not supported, as behind most RAID controllers")
}

func smartctlArguments(d disk, wake bool) []string {
	skipIf := fmt.Sprintf("standby,%d", exitAsleep)
	if wake {
		skipIf = "never"
	}
	args := []string{"--json", "--device=" + d.deviceType, "--nocheck=" + skipIf, "--info", "--health", "--attributes"}
	switch d.deviceType {
	case "sat":
		args = append(args, "--log=ssd")
	case "scsi":
		args = append(args, "--log=ssd", "--log=error")
	}
	return append(args, "/dev/"+d.name)
}
