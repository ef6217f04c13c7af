// Package node warns about a node's disks, software RAID arrays and memory.
//
// It reads sysfs and runs smartctl in the background, because both can block on a failing disk. It changes nothing on
// the host, and keeps its results only in memory.
package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

const (
	checkInterval = 30 * time.Second
	detectTimeout = 10 * time.Second
)

var detectVirt = hosttool.Tool{Name: "systemd-detect-virt", Package: "systemd"}

// Monitor checks the hardware of one host. It is safe for concurrent use.
type Monitor struct {
	node  string
	sysfs string

	mu sync.Mutex
	// results has the warnings of the RAID, memory and SMART checks.
	results [3][]health.Warning
}

// NewMonitor returns a Monitor for this host, whose node has the given name.
func NewMonitor(node string) *Monitor { return &Monitor{node: node, sysfs: "/sys"} }

// Run repeats the checks until ctx ends. A container has no hardware of its own, and a virtual machine has no disks with
// SMART, but it may have arrays.
func (m *Monitor) Run(ctx context.Context) {
	if runsIn(ctx, "--container") {
		<-ctx.Done()
		return
	}
	memory := memoryChecker{sysfs: m.sysfs}
	// The loops are independent, so that a disk that hangs does not delay the warning about its array. Nothing waits for
	// them, because a read of sysfs cannot be cancelled.
	go m.repeat(ctx, 0, func() []health.Warning { return raidWarnings(m.sysfs) })
	go m.repeat(ctx, 1, func() []health.Warning { return memory.check(time.Now()) })
	if !runsIn(ctx, "--vm") {
		disks := smartChecker{sysfs: m.sysfs}
		go m.repeat(ctx, 2, func() []health.Warning { return disks.check(ctx, time.Now()) })
	}
	<-ctx.Done()
}

// Warnings returns the latest results without blocking.
func (m *Monitor) Warnings() []health.Warning {
	m.mu.Lock()
	defer m.mu.Unlock()
	warnings := slices.Concat(m.results[:]...)
	for i := range warnings {
		warnings[i].Host = m.node
	}
	return warnings
}

func (m *Monitor) repeat(ctx context.Context, index int, check func() []health.Warning) {
	for running := true; running; running = delay.Sleep(ctx, checkInterval) {
		warnings := check()
		m.mu.Lock()
		m.results[index] = warnings
		m.mu.Unlock()
	}
}

// runsIn reports whether systemd detects that kind of virtualization. Without an answer, the host counts as physical.
func runsIn(ctx context.Context, kind string) bool {
	ctx, cancel := context.WithTimeout(ctx, detectTimeout)
	defer cancel()
	_, err := detectVirt.Run(ctx, "--quiet", kind)
	return err == nil
}
