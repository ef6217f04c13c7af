package ceph

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sync/errgroup"
)

// Daemons has the IDs of Ceph's daemons by short host name.
type Daemons struct {
	OSD           map[string][]int
	Mon, MDS, Mgr map[string][]string
}

// Daemons lists the daemons by host.
func (c Client) Daemons(ctx context.Context) (Daemons, error) {
	daemons, err := query[Daemons](ctx, c, "ceph", "node", "ls")
	if err != nil {
		return daemons, fmt.Errorf("list Ceph's daemons: %w", err)
	}
	return daemons, nil
}

// Hosts returns the sorted names of the hosts that have a monitor, an OSD or a metadata server.
func (d Daemons) Hosts() []string {
	all := slices.Concat(slices.Collect(maps.Keys(d.OSD)), slices.Collect(maps.Keys(d.Mon)), slices.Collect(maps.Keys(d.MDS)))
	slices.Sort(all)
	return slices.Compact(all)
}

func (d Daemons) osdsOn(host string) (ids []string) {
	for _, id := range d.OSD[host] {
		ids = append(ids, strconv.Itoa(id))
	}
	return ids
}

// MarkDead tells Ceph that the OSDs, metadata servers and managers of a host have stopped, so that the others take over
// without waiting for a timeout.
//
// It is safe even if the daemons still run, because they then register again. For that reason it does not cut short the
// read leases of the OSDs, which CreatePools keeps short instead. Do not repeat it after an error: a running OSD exits
// when it is marked down six times in ten minutes.
func (c Client) MarkDead(ctx context.Context, daemons Daemons, host string) error {
	var commands errgroup.Group
	report := func(args ...string) {
		commands.Go(func() error {
			err := c.ceph(ctx, args...)
			if args[0] == "mds" && failedWith(err, syscall.EPERM) { // Ceph 18 objects during some health warnings. Ceph 16 lacks the flag.
				err = c.ceph(ctx, append(args, "--yes-i-really-mean-it")...)
			}
			if err := except(syscall.ENOENT, err); err != nil {
				return fmt.Errorf("report the %s daemons of %s as dead: %w", args[0], host, err)
			}
			return nil
		})
	}
	if ids := daemons.osdsOn(host); len(ids) > 0 {
		report(append([]string{"osd", "down"}, ids...)...)
	}
	for _, name := range daemons.MDS[host] {
		report("mds", "fail", name)
	}
	for _, name := range daemons.Mgr[host] {
		report("mgr", "fail", name)
	}
	return commands.Wait()
}

// MayStop returns nil if all volumes stay available without a host, and otherwise the reason.
func (c Client) MayStop(ctx context.Context, host string) error {
	daemons, err := c.Daemons(ctx)
	if err != nil {
		return err
	}
	ask := func(kind string, ids []string, consequence string) error {
		if len(ids) == 0 {
			return nil
		}
		err := c.ceph(ctx, append([]string{kind, "ok-to-stop"}, ids...)...)
		if failedWith(err, syscall.EBUSY) || failedWith(err, syscall.EAGAIN) {
			return fmt.Errorf("without %s, %s", host, consequence)
		}
		return err
	}
	if err := ask("mon", daemons.Mon[host], "Ceph's monitors would have no quorum"); err != nil {
		return err
	}
	if err := c.checkOtherMonitors(ctx, host, daemons.Mon[host]); err != nil {
		return err
	}
	if len(daemons.MDS[host]) > 0 && len(daemons.MDS) == 1 {
		return errors.New("without " + host + ", Ceph would have no metadata server")
	}
	ids := daemons.osdsOn(host)
	if len(ids) == 0 {
		return nil
	}
	// ok-to-stop counts the copies of a failed OSD until some seconds after it is marked as down, so the question includes
	// those OSDs. One whose data has been recovered elsewhere does not change the answer.
	down, silent, err := c.StoppedDisks(ctx)
	if err != nil {
		return err
	}
	isOwn := func(id int) bool { return slices.Contains(daemons.OSD[host], id) }
	down, silent = slices.DeleteFunc(down, isOwn), slices.DeleteFunc(silent, isOwn)
	for _, id := range slices.Concat(down, silent) {
		ids = append(ids, strconv.Itoa(id))
	}
	consequence := "Ceph would have too few current copies of some data"
	if len(silent) > 0 {
		consequence += fmt.Sprintf(", because the disks %v do not answer", silent)
	}
	return ask("osd", ids, consequence)
}

// checkOtherMonitors returns an error unless a majority of the monitors answers without those of a host. A monitor that
// has failed stays in the quorum for some seconds.
func (c Client) checkOtherMonitors(ctx context.Context, host string, own []string) error {
	if len(own) == 0 {
		return nil
	}
	monitors, err := c.MonitorMap(ctx)
	if err != nil {
		return err
	}
	total := len(monitors.Addresses)
	maps.DeleteFunc(monitors.Addresses, func(name string, _ netip.AddrPort) bool { return slices.Contains(own, name) })
	results := Probe(ctx, slices.Collect(maps.Values(monitors.Addresses)))
	answering := slices.DeleteFunc(results, func(r Reachability) bool { return r != Answering })
	if len(answering) <= total/2 {
		return fmt.Errorf("without %s, only %d of Ceph's %d monitors would answer, which is no quorum", host, len(answering), total)
	}
	return nil
}
