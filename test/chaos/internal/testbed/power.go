package testbed

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
)

// powerState is what the testbed has done to a host's power.
type powerState struct {
	off   atomic.Bool
	boots atomic.Int64
}

// IsOn returns false only while the host certainly runs nothing.
func (b *Testbed) IsOn(host int) bool { return !b.power[host].off.Load() }

// Boots returns how often PowerOn has started the host.
func (b *Testbed) Boots(host int) int64 { return b.power[host].boots.Load() }

// PowerOff cuts a host's power. Its second link goes down first, so that no goodbye leaves the host.
func (b *Testbed) PowerOff(ctx context.Context, host int) error {
	if err := b.SetSecondLink(ctx, host, "down"); err != nil {
		return err
	}
	err := b.Kill(ctx, host)
	b.power[host].off.Store(err == nil)
	return err
}

// ShutDown shuts a host down through logind, as the power button does. Fleet.Stop would bypass noded's graceful
// shutdown, and would block the power of the other hosts meanwhile.
func (b *Testbed) ShutDown(ctx context.Context, host int) error {
	err := Retry(ctx, func(ctx context.Context) error {
		if b.hasStopped(ctx, host) {
			return nil
		}
		// Without logind, as just after a boot, systemctl would bypass it too. logind refuses a repeated request.
		err := b.Shell(ctx, host, "busctl call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager PowerOff b false")
		return errors.Join(fmt.Errorf("host %d is still shutting down", host), err)
	})
	if err == nil {
		err = b.Kill(ctx, host) // This removes the host's network.
	}
	b.power[host].off.Store(err == nil)
	return err
}

// AwaitOff waits until a host has powered itself off, and removes its network.
func (b *Testbed) AwaitOff(ctx context.Context, host int) error {
	err := Retry(ctx, func(ctx context.Context) error {
		if b.hasStopped(ctx, host) {
			return b.Kill(ctx, host)
		}
		return fmt.Errorf("host %d is still on", host)
	})
	b.power[host].off.Store(err == nil)
	return err
}

func (b *Testbed) hasStopped(ctx context.Context, host int) bool {
	_, err := b.Do(ctx, "pid", strconv.Itoa(host))
	return err != nil && strings.Contains(err.Error(), "is off")
}

// PowerOn boots a host and connects its second link.
func (b *Testbed) PowerOn(ctx context.Context, host int) error {
	b.power[host].off.Store(false)
	b.power[host].boots.Add(1)
	if err := b.Start(ctx, host); err != nil {
		return err
	}
	return b.connectSecondLink(ctx, host)
}
