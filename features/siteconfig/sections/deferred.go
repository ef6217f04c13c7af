package sections

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Deferred is work on Ceph that is still to be done. The leader does the stored work when its nodes are Ready.
type Deferred struct {
	// FSID identifies the Ceph cluster that the work is for, once that exists.
	FSID string `json:"fsid,omitempty"`
	// Monitors are to replace those in Replaces, which is empty for a new Ceph cluster.
	Monitors []string                 `json:"monitors,omitempty"`
	Replaces []string                 `json:"replaces,omitempty"`
	Disks    []cephapi.AddDiskRequest `json:"disks,omitempty"`
}

// IsEmpty reports whether there is no work.
func (d Deferred) IsEmpty() bool { return len(d.Monitors)+len(d.Disks) == 0 }

// Equal reports whether both have the same work.
func (d Deferred) Equal(o Deferred) bool {
	return d.IsEmpty() && o.IsEmpty() ||
		d.FSID == o.FSID && slices.Equal(d.Monitors, o.Monitors) && slices.Equal(d.Replaces, o.Replaces) && slices.Equal(d.Disks, o.Disks)
}

// Remaining drops what is done, and what a later command of the operator has decided otherwise.
func (d Deferred) Remaining(have cephapi.Layout) Deferred {
	if have.Connection != nil || d.FSID != "" && d.FSID != have.FSID {
		return Deferred{}
	}
	d.FSID = have.FSID
	if !d.stillNeedsMonitors(have) {
		d.Monitors, d.Replaces = nil, nil
	}
	d.Disks = slices.DeleteFunc(slices.Clone(d.Disks), func(disk cephapi.AddDiskRequest) bool {
		_, found := findDisk(have, disk)
		return found
	})
	return d
}

func (d Deferred) stillNeedsMonitors(have cephapi.Layout) bool {
	switch {
	case have.Enabling != nil:
		return sameHosts(have.Enabling, d.Monitors)
	case have.Unfinished:
		return len(without(hostsOf(have.Monitors), hostsOf(slices.Concat(d.Monitors, d.Replaces)))) == 0
	}
	return sameHosts(have.Monitors, d.Replaces) && !sameHosts(have.Monitors, d.Monitors)
}

// split separates the work whose nodes are Ready from the rest. The disks of a new Ceph cluster wait for its monitors.
func (d Deferred) split(ready map[string]bool) (now, later Deferred) {
	now.FSID, later.FSID = d.FSID, d.FSID
	if len(notReady(ready, d.Monitors...)) == 0 {
		now.Monitors, now.Replaces = d.Monitors, d.Replaces
	} else {
		later.Monitors, later.Replaces = d.Monitors, d.Replaces
	}
	for _, disk := range d.Disks {
		if ready[disk.Node] && (later.Monitors == nil || d.Replaces != nil) {
			now.Disks = append(now.Disks, disk)
		} else {
			later.Disks = append(later.Disks, disk)
		}
	}
	return now, later
}

func notReady(ready map[string]bool, nodes ...string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return ready[node] })
}

// Describe says what each part of the work waits for. ready says for each node whether it is Ready.
func (d Deferred) Describe(ready map[string]bool) (lines []string) {
	awaited := func(otherwise string, nodes ...string) string {
		if missing := notReady(ready, nodes...); len(missing) > 0 {
			return "waits for " + list(missing) + " to join and be Ready"
		}
		return otherwise
	}
	if d.Monitors != nil {
		lines = append(lines, fmt.Sprintf("the setup of Ceph's monitors on %s %s", list(d.Monitors), awaited("is due", d.Monitors...)))
	}
	for _, disk := range d.Disks {
		otherwise := "is due"
		if d.Monitors != nil && d.Replaces == nil || d.FSID == "" {
			otherwise = "waits for Ceph's monitors"
		}
		lines = append(lines, fmt.Sprintf("the disk %s of %s %s", disk.Device, disk.Node, awaited(otherwise, disk.Node)))
	}
	return lines
}

func (p *planner) planDeferred(work Deferred) {
	p.Waiting = work.Describe(p.have.Nodes)
	if work.Equal(p.have.Deferred.Remaining(p.have.ceph)) {
		return
	}
	step := Step{Key: "storage", Description: "drop the stored work that waits for hosts"}
	if !work.IsEmpty() {
		step.Description = "store the work that waits for hosts"
		step.Effects = "When those hosts are Ready, the leader gives their listed disks to Ceph if they are empty, without asking again."
	}
	p.addRequest(step, func(ctx context.Context, _ io.Writer) error { return hostapi.Do(ctx, p.admin, DeferRoute, work) }, nil)
}

// DueSteps returns the steps for the part of the remaining work that is possible now. They do not depend on each other.
func (d Deferred) DueSteps(admin hostapi.Target, have cephapi.Layout, ready map[string]bool) []Step {
	now, _ := d.split(ready)
	switch {
	case now.Monitors != nil:
		now.Disks = nil // Their dry run needs the monitors.
	case have.FSID == "" || have.Unfinished || have.Enabling != nil:
		return nil
	}
	p := planner{admin: admin, have: state{ceph: have}}
	p.addCephSteps(now)
	return p.Steps
}
