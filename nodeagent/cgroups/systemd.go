package cgroups

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	systemd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"
)

const (
	unitTimeout = 30 * time.Second
	// unitCalls are with systemd at a time. It serves one after the other, so a node full of pods would spend its timeouts
	// in the queue, and the bus lets in 256 connections of a user.
	unitCalls = 4
)

// unitManager is the part of systemd that makes slices.
type unitManager interface {
	// start makes a transient slice, or sets the properties of one that runs.
	start(name string, props []systemd.Property) error
	stop(name string) error
}

func (m *Manager) ensureSlice(slice string, l Limits) error {
	// The slices above come into being by name, but without accounting the
	// controllers are not enabled in them.
	parts := strings.Split(strings.TrimSuffix(slice, ".slice"), "-")
	for i := 1; i < len(parts); i++ {
		above := strings.Join(parts[:i], "-") + ".slice"
		if m.v2 && exists(m.root, slicePath(above)) {
			continue
		}
		if err := m.units.start(above, accounting()); err != nil {
			return err
		}
	}
	return m.units.start(slice, append(accounting(), sliceLimits(l, m.v2)...))
}

func prop(name string, v any) systemd.Property {
	return systemd.Property{Name: name, Value: dbus.MakeVariant(v)}
}

func accounting() []systemd.Property {
	return []systemd.Property{prop("CPUAccounting", true), prop("MemoryAccounting", true), prop("TasksAccounting", true), prop("IOAccounting", true)}
}

func sliceLimits(l Limits, v2 bool) []systemd.Property {
	const infinity = ^uint64(0)
	memory, quota, pids := infinity, infinity, infinity
	if l.MemoryBytes > 0 {
		memory = uint64(l.MemoryBytes)
	}
	if l.CPUQuota > 0 {
		period := l.CPUPeriod
		if period == 0 {
			period = defaultQuota
		}
		// systemd keeps quotas in whole percents and rounds down what is between.
		quota = uint64(l.CPUQuota) * 1_000_000 / period
		if rest := quota % 10_000; rest != 0 {
			quota += 10_000 - rest
		}
	}
	if l.Pids > 0 {
		pids = uint64(l.Pids)
	}
	shares := max(l.CPUShares, minShares)
	out := []systemd.Property{prop("CPUQuotaPerSecUSec", quota), prop("TasksMax", pids)}
	if l.CPUPeriod != 0 && l.CPUPeriod != defaultQuota {
		out = append(out, prop("CPUQuotaPeriodUSec", l.CPUPeriod))
	}
	if v2 {
		return append(out, prop("CPUWeight", WeightFromShares(shares)), prop("MemoryMax", memory), prop("MemorySwapMax", uint64(l.SwapBytes)),
			prop("MemoryMin", uint64(l.MemoryMin)), prop("MemoryLow", uint64(l.MemoryLow)))
	}
	return append(out, prop("CPUShares", shares), prop("MemoryLimit", memory))
}

// dbusUnits is systemd over the system bus. Connections are short: pods come
// and go seldom, and a kept connection would have to survive restarts of dbus.
type dbusUnits struct{ turns chan struct{} }

// call gives f a connection. A pod's slice waits for its turn; a class's does not, since the node's sync loop waits for it.
func (u dbusUnits) call(slice string, f func(context.Context, *systemd.Conn) error) error {
	if strings.Contains(slice, "-pod") {
		u.turns <- struct{}{}
		defer func() { <-u.turns }()
	}
	ctx, cancel := context.WithTimeout(context.Background(), unitTimeout)
	defer cancel()
	c, err := systemd.NewWithContext(ctx)
	if err != nil {
		return fmt.Errorf("connect to systemd: %w", err)
	}
	defer c.Close()
	return f(ctx, c)
}

func (u dbusUnits) start(name string, props []systemd.Property) error {
	return u.call(name, func(ctx context.Context, c *systemd.Conn) error {
		set := func() error {
			if err := c.SetUnitPropertiesContext(ctx, name, true, props...); err != nil {
				return fmt.Errorf("set properties of %s: %w", name, err)
			}
			return nil
		}
		if p, err := c.GetUnitPropertyContext(ctx, name, "ActiveState"); err == nil && p.Value.Value() == "active" {
			return set()
		}
		all := append([]systemd.Property{prop("Description", "pods of this node: "+name), prop("DefaultDependencies", false)}, props...)
		done := make(chan string, 1)
		_, err := c.StartTransientUnitContext(ctx, name, "replace", all, done)
		if refusal(err) == "UnitExists" { // another pod of the class was quicker, or an operator has a file of that name
			if err := set(); err != nil {
				return err
			}
			_, err = c.StartUnitContext(ctx, name, "replace", done)
		}
		if err != nil {
			return fmt.Errorf("start %s: %w", name, err)
		}
		select {
		case r := <-done:
			if r != "done" {
				return fmt.Errorf("start %s: systemd job result is %s", name, r)
			}
		case <-ctx.Done():
			return fmt.Errorf("start %s: %w", name, ctx.Err())
		}
		return nil
	})
}

func (u dbusUnits) stop(name string) error {
	return u.call(name, func(ctx context.Context, c *systemd.Conn) error {
		done := make(chan string, 1)
		if _, err := c.StopUnitContext(ctx, name, "replace", done); err != nil {
			if refusal(err) == "NoSuchUnit" {
				return nil
			}
			return fmt.Errorf("stop %s: %w", name, err)
		}
		select {
		case <-done:
		case <-ctx.Done():
			return fmt.Errorf("stop %s: %w", name, ctx.Err())
		}
		return nil
	})
}

// refusal is the name of an error of systemd's.
func refusal(err error) string {
	var e dbus.Error
	if !errors.As(err, &e) {
		return ""
	}
	return strings.TrimPrefix(e.Name, "org.freedesktop.systemd1.")
}

// StopSlices has systemd forget the slices of pods and their classes, if it has any: it would make their cgroups again.
func StopSlices() error {
	all := sliceName("/kubepods")
	if !exists("/run/systemd/transient", all) {
		return nil
	}
	return dbusUnits{make(chan struct{}, 1)}.stop(all)
}
