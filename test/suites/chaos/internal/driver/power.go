package driver

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
)

// powerState is what the driver has done to a host's power.
type powerState struct {
	off   atomic.Bool
	boots atomic.Int64
}

// IsOn returns false only while the host certainly runs nothing.
func (d *Driver) IsOn(host int) bool { return !d.power[host].off.Load() }

// Boots returns how often PowerOn has started the host.
func (d *Driver) Boots(host int) int64 { return d.power[host].boots.Load() }

// PowerOff cuts a host's power. Its second link goes down first, so that no goodbye leaves the host.
func (d *Driver) PowerOff(ctx context.Context, host int) error {
	if err := d.SetSecondLink(ctx, host, "down"); err != nil {
		return err
	}
	err := d.Kill(ctx, host)
	d.power[host].off.Store(err == nil)
	return err
}

// ShutDown shuts a host down through logind, as the power button does. Fleet.Stop would bypass noded's graceful
// shutdown, and would block the power of the other hosts meanwhile.
func (d *Driver) ShutDown(ctx context.Context, host int) error {
	err := Retry(ctx, func(ctx context.Context) error {
		if d.hasStopped(ctx, host) {
			return nil
		}
		// Without logind, as just after a boot, systemctl would bypass it too. logind refuses a repeated request.
		err := d.Shell(ctx, host, "busctl call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager PowerOff b false")
		return errors.Join(fmt.Errorf("host %d is still shutting down", host), err)
	})
	if err == nil {
		err = d.Kill(ctx, host) // This removes the host's network.
	}
	d.power[host].off.Store(err == nil)
	return err
}

// AwaitOff waits until a host has powered itself off, and removes its network.
func (d *Driver) AwaitOff(ctx context.Context, host int) error {
	err := Retry(ctx, func(ctx context.Context) error {
		if d.hasStopped(ctx, host) {
			return d.Kill(ctx, host)
		}
		return fmt.Errorf("host %d is still on", host)
	})
	d.power[host].off.Store(err == nil)
	return err
}

func (d *Driver) hasStopped(ctx context.Context, host int) bool {
	_, err := d.Do(ctx, "pid", strconv.Itoa(host))
	return err != nil && strings.Contains(err.Error(), "is off")
}

// PowerOn boots a host and connects its second link.
func (d *Driver) PowerOn(ctx context.Context, host int) error {
	d.power[host].off.Store(false)
	d.power[host].boots.Add(1)
	if err := d.Start(ctx, host); err != nil {
		return err
	}
	return d.connectSecondLink(ctx, host)
}
