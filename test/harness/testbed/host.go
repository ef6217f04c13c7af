package testbed

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// Host is one host of a testbed. Hosts are comparable, and can be map keys.
type Host struct {
	// Number counts from 1. The methods of fleet.Fleet take it.
	Number int
	bed    *Testbed
}

// Host returns a host by its number. It may be one that the caller boots later.
func (b *Testbed) Host(number int) Host { return Host{number, b} }

// Hosts returns all hosts of the Spec.
func (b *Testbed) Hosts() []Host { return b.firstHosts(b.spec.hosts()) }

// Peers returns the hosts that were installed as peers.
func (b *Testbed) Peers() []Host { return b.firstHosts(b.spec.Peers) }

// Workers returns the hosts that were installed as workers.
func (b *Testbed) Workers() []Host { return b.Nodes()[b.spec.Peers:] }

// Nodes returns the peers and the workers.
func (b *Testbed) Nodes() []Host { return b.firstHosts(b.spec.nodes()) }

func (b *Testbed) firstHosts(count int) []Host {
	hosts := make([]Host, count)
	for i := range hosts {
		hosts[i] = b.Host(i + 1)
	}
	return hosts
}

// HostNamed returns the host with a host or node name.
func (b *Testbed) HostNamed(name string) (host Host, found bool) {
	i := slices.IndexFunc(b.Hosts(), func(h Host) bool { return h.Name() == name })
	return b.Host(i + 1), i >= 0
}

// InParallel calls action for all hosts at once, and joins the errors.
func InParallel(hosts []Host, action func(Host) error) error {
	errs := make([]error, len(hosts))
	var group sync.WaitGroup
	for i, h := range hosts {
		group.Go(func() { errs[i] = action(h) })
	}
	group.Wait()
	return errors.Join(errs...)
}

// Name returns the host name, which is also the name of its peer and its node.
func (h Host) Name() string { return h.bed.Fleet.Host(h.Number) }

func (h Host) String() string { return h.Name() }

// Addr returns the host's current IP address.
func (h Host) Addr() string { return h.bed.Fleet.Addr(h.Number) }

// IsOn reports whether the host has power. It asks the fleet, not the cluster.
func (h Host) IsOn() bool {
	_, err := h.bed.Fleet.Do(context.Background(), "pid", strconv.Itoa(h.Number))
	return err == nil
}

// Kill cuts the power. For a host that has powered itself off, it removes the network stack, which would still answer.
func (h Host) Kill(t testing.TB) { t.Helper(); h.control(t, h.bed.Fleet.Kill) }

// Stop shuts the host down with a signal to systemd, which bypasses the graceful shutdown of pods.
func (h Host) Stop(t testing.TB) { t.Helper(); h.control(t, h.bed.Fleet.Stop) }

// Start boots the host unless it is on. It does not wait for the services.
func (h Host) Start(t testing.TB) { t.Helper(); h.control(t, h.bed.Fleet.Start) }

// Cut disconnects the host from the switch.
func (h Host) Cut(t testing.TB) { t.Helper(); h.control(t, h.bed.Fleet.Cut) }

// Heal reconnects the host to the switch.
func (h Host) Heal(t testing.TB) { t.Helper(); h.control(t, h.bed.Fleet.Heal) }

// Freeze pauses every process of the host.
func (h Host) Freeze(t testing.TB) { t.Helper(); h.control(t, h.bed.Fleet.Freeze) }

// Thaw resumes the processes of a frozen host.
func (h Host) Thaw(t testing.TB) { t.Helper(); h.control(t, h.bed.Fleet.Thaw) }

func (h Host) control(t testing.TB, action func(context.Context, int) error) {
	t.Helper()
	Must(t, action(context.Background(), h.Number))
}
