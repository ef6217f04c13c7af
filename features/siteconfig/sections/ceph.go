package sections

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// planCeph adds what is missing. It never removes a disk, and the node refuses a disk that is not empty.
func (p *planner) planCeph(want *Ceph) {
	have := p.have.ceph
	work := Deferred{FSID: have.FSID}
	switch monitors := slices.Sorted(slices.Values(want.Monitors)); {
	case have.Connection != nil:
		p.refusals.addf("storage.ceph", "the site is connected to a Ceph cluster that Tripod has not set up: describe it with the key externalCeph, or run `controld storage disconnect` first")
		return
	case monitors == nil && have.FSID == "" && have.Enabling == nil:
		p.refusals.addf("storage.ceph.monitors", "the site has no Ceph yet: list %d nodes", monitorCount)
		return
	case have.Enabling != nil && monitors != nil && !sameHosts(monitors, have.Enabling):
		p.refusals.addf("storage.ceph.monitors", "Ceph is being set up on %s: list those, or wait until that has finished (see `controld status`)", list(have.Enabling))
		return
	case have.Enabling != nil:
		work.Monitors = have.Enabling
	case have.FSID != "" && !sameHosts(monitors, have.Monitors) && len(notReady(p.have.Nodes, monitors...)) > 0:
		// The file may be older than the replacement of a monitor. A stored move would undo that when the name returns.
		p.refusals.addf("storage.ceph.monitors", "Ceph's monitors run on %s: list those, or move them when these nodes are Ready: %s", list(have.Monitors), list(notReady(p.have.Nodes, monitors...)))
		return
	case monitors != nil && (have.Unfinished || !sameHosts(monitors, have.Monitors)):
		work.Monitors = monitors
	case have.Unfinished:
		work.Monitors = have.Monitors
	}
	if work.Monitors != nil {
		work.Replaces = have.Monitors
	}
	work.Disks = p.missingDisks(want.Disks)
	now, later := work.split(p.have.Nodes)
	p.planDeferred(later)
	p.addCephSteps(now)
	p.noteUnlistedDisks(want.Disks)
}

func hostsOf(nodes []string) (hosts []string) {
	for _, node := range nodes {
		hosts = append(hosts, cephapi.HostOf(node))
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func sameHosts(a, b []string) bool { return slices.Equal(hostsOf(a), hostsOf(b)) }

func sameDisk(a, b cephapi.AddDiskRequest) bool {
	return cephapi.HostOf(a.Node) == cephapi.HostOf(b.Node) && path.Clean(a.Device) == path.Clean(b.Device)
}

// indexOfAddition returns the disk's index in l.Adding, or -1.
func indexOfAddition(l cephapi.Layout, disk cephapi.AddDiskRequest) int {
	return slices.IndexFunc(l.Adding, func(d cephapi.AddDiskRequest) bool { return sameDisk(d, disk) })
}

// findDisk returns a disk of the layout whose addition has ended.
func findDisk(l cephapi.Layout, disk cephapi.AddDiskRequest) (_ cephapi.AddedDisk, found bool) {
	i := slices.IndexFunc(l.Disks, func(d cephapi.AddedDisk) bool { return sameDisk(d.AddDiskRequest, disk) })
	if i < 0 || indexOfAddition(l, disk) >= 0 {
		return cephapi.AddedDisk{}, false
	}
	return l.Disks[i], true
}

func (p *planner) missingDisks(want map[string][]Disk) (missing []cephapi.AddDiskRequest) {
	for _, node := range slices.Sorted(maps.Keys(want)) {
		for _, d := range want[node] {
			request := cephapi.AddDiskRequest{Node: node, Device: d.Device, Memory: valid(d.memory())}
			if have, found := findDisk(p.have.ceph, request); !found {
				missing = append(missing, request)
			} else if d.Memory != "" && have.Memory != 0 && have.Memory != request.Memory {
				p.refusals.addf(disksKey(node), "the memory of %s is set when the disk is added: write %s", d.Device, memoryText(have.Memory))
			}
		}
	}
	return missing
}

func (p *planner) noteUnlistedDisks(want map[string][]Disk) {
	if want == nil {
		return
	}
	listed := map[[2]string]bool{}
	for node, disks := range want {
		for _, d := range disks {
			listed[[2]string{cephapi.HostOf(node), path.Clean(d.Device)}] = true
		}
	}
	for _, d := range p.have.ceph.Disks {
		if !listed[[2]string{cephapi.HostOf(d.Node), path.Clean(d.Device)}] {
			p.notef(disksKey(d.Node), "Ceph uses %s, which the file does not list: list it, or run `controld storage disk remove %d`", d.Device, d.ID)
		}
	}
}

// addCephSteps begins with the disks that are being added, because each refuses the others of its node. A dry run needs a
// Ceph cluster on which no change is under way.
func (p *planner) addCephSteps(work Deferred) {
	have := p.have.ceph
	for _, disk := range work.Disks {
		if indexOfAddition(have, disk) >= 0 {
			p.addDisk(disk, false)
		}
	}
	if work.Monitors != nil {
		p.addMonitors(work.Monitors)
	}
	for _, disk := range work.Disks {
		if indexOfAddition(have, disk) < 0 {
			p.addDisk(disk, work.Monitors == nil && len(have.Adding) == 0)
		}
	}
}

func (p *planner) addMonitors(nodes []string) {
	have := p.have.ceph
	step := Step{
		Key: "storage.ceph.monitors", Description: "set up Ceph on " + list(nodes),
		Effects: "Ceph's monitors will run on " + list(nodes) + " and on no other host, and all nodes will get Ceph's client.",
	}
	if have.FSID != "" && !sameHosts(have.Monitors, nodes) {
		step.Description = fmt.Sprintf("move Ceph's monitors from %s to %s", list(have.Monitors), list(nodes))
		step.Effects = "The monitor, the manager and the metadata server are removed from each host that the file does not list."
	}
	if len(have.Adding) > 0 {
		step.Check = noCheck
	}
	p.addRequest(step, func(ctx context.Context, out io.Writer) error {
		err := changeCeph(ctx, p.admin, cephapi.EnableRoute, cephapi.EnableRequest{Nodes: nodes}, out)
		return p.unlessUnderWay(ctx, out, err, func(l cephapi.Layout) bool { return sameHosts(l.Enabling, nodes) })
	}, nil)
}

func (p *planner) addDisk(disk cephapi.AddDiskRequest, canCheck bool) {
	step := Step{
		Key: disksKey(disk.Node), Description: "give the empty disk " + disk.Device + " to Ceph",
		Effects: fmt.Sprintf("Ceph will use all of %s on %s, and %s of that node's memory.", disk.Device, disk.Node, memoryText(disk.Memory)),
	}
	if !canCheck {
		step.Check = noCheck
	}
	p.addRequest(step, func(ctx context.Context, out io.Writer) error {
		have, err := hostapi.Call(ctx, p.admin, cephapi.LayoutRoute, hostapi.None{})
		if _, found := findDisk(have, disk); err != nil || found { // The route would refuse the disk, which is no longer empty.
			return err
		}
		request := disk
		if i := indexOfAddition(have, disk); i >= 0 {
			request = have.Adding[i] // Only the same request follows a change.
		}
		err = changeCeph(ctx, p.admin, cephapi.AddDiskRoute, request, out)
		return withAliasHint(p.unlessUnderWay(ctx, out, err, func(l cephapi.Layout) bool { return indexOfAddition(l, disk) >= 0 }), disk, have)
	}, nil)
}

// unlessUnderWay turns a failure into an interruption if the change continues. A peer that stops or loses its leader ends
// the progress with an error too.
func (p *planner) unlessUnderWay(ctx context.Context, out io.Writer, err error, isUnderWay func(cephapi.Layout) bool) error {
	failed, ok := errors.AsType[*cephapi.FailedError](err)
	if !ok || !awaitQuorum(ctx, p.admin, out) {
		return err
	}
	if l, readErr := hostapi.Call(ctx, p.admin, cephapi.LayoutRoute, hostapi.None{}); readErr != nil || !isUnderWay(l) {
		return err
	}
	return fmt.Errorf("%w: %s", cephapi.ErrInterrupted, failed.Message)
}

// withAliasHint keeps the operator from following the node's advice to erase a disk that Ceph has under another path.
func withAliasHint(err error, disk cephapi.AddDiskRequest, have cephapi.Layout) error {
	var others []string
	for _, d := range have.Disks {
		if cephapi.HostOf(d.Node) == cephapi.HostOf(disk.Node) {
			others = append(others, d.Device)
		}
	}
	if err == nil || errors.Is(err, ErrUnverified) || len(others) == 0 {
		return err
	}
	return fmt.Errorf("%w\nCeph already uses %s on %s: if %s is the same disk, erase nothing, and write that path in the file", err, list(others), disk.Node, disk.Device)
}
