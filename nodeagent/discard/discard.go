// Package discard finds the network storage of pods, and drops the data that the host has not yet written to it.
//
// A node that was fenced must never complete its old writes, because another node may own the volumes by now. Those
// writes wait in the page cache, in the request queues of the NFS client and of block devices, and in TCP send queues.
// [Run] empties them in that order. It needs no network, and relies on a packet filter that blocks the storage until
// it has returned.
package discard

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	abortInterval    = 50 * time.Millisecond
	maxAbortInterval = time.Second
	retryInterval    = 250 * time.Millisecond
)

// Plan says what to discard. Its functions are called again after an error.
type Plan struct {
	Volumes []Volume
	// AllConnections extends the reset of stalled TCP connections from the volumes' servers to every other host.
	AllConnections bool
	// PodNamespaces is a glob pattern for the network namespaces of pods, in which a CSI driver may have connected.
	PodNamespaces string
	// Stop returns nil when no process that used the volumes is left.
	Stop func(context.Context) error
	// Release unmounts and disconnects the volumes for which NeedsRelease is true.
	Release func(context.Context) error
	// Progress is called with the step that is in progress, followed by its last error if it has failed.
	Progress func(string)
}

// Run returns nil when it has verified that no unwritten data is left. It retries until ctx ends, and then returns even
// if a system call still hangs. It can be repeated after a crash.
func Run(ctx context.Context, p Plan) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return abandonAtEnd(ctx, func() error { return p.run(ctx) })
}

// abandonAtEnd runs f, and stops waiting for it when ctx ends.
func abandonAtEnd(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p Plan) run(ctx context.Context) error {
	if err := p.stopProcesses(ctx); err != nil {
		return err
	}
	for _, v := range p.Volumes {
		if err := p.retry(ctx, "discard the pending writes to "+v.Source, func(ctx context.Context) error { return p.dropWrites(ctx, v) }); err != nil {
			return err
		}
	}
	if err := p.retry(ctx, "unmount the volumes", p.Release); err != nil {
		return err
	}
	var servers []netip.AddrPort
	for _, v := range p.Volumes {
		if err := p.retry(ctx, "disconnect "+v.Source, v.verifyReleased); err != nil {
			return err
		}
		servers = append(servers, v.Servers...)
	}
	all := p.AllConnections || slices.ContainsFunc(p.Volumes, func(v Volume) bool { return v.UnknownServers })
	if !all && len(servers) == 0 {
		return nil
	}
	selected := func(to netip.AddrPort) bool { return all && !to.Addr().IsLoopback() || matches(servers, to) }
	return p.retry(ctx, "reset the connections with unsent data", func(ctx context.Context) error {
		return inEachNamespace(p.PodNamespaces, func() error { return resetStalledConnections(ctx, selected) })
	})
}

// stopProcesses keeps failing the volumes' requests while it waits, because a killed process cannot exit before its
// last request has ended.
func (p Plan) stopProcesses(ctx context.Context) error {
	var aborts sync.WaitGroup
	defer aborts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, v := range p.Volumes {
		go v.shutDownFileSystem() // It blocks until the disk's requests fail.
		aborts.Go(func() {
			for pause := abortInterval; delay.Sleep(ctx, pause); {
				began := time.Now()
				_ = p.abortRequests(ctx, v) // dropWrites reports a lasting error.
				pause = pauseAfterAbort(time.Since(began))
			}
		})
	}
	return p.retry(ctx, "stop the processes", p.Stop)
}

// pauseAfterAbort leaves most of a slow or busy CPU to the container runtime, which must stop the processes meanwhile.
func pauseAfterAbort(took time.Duration) time.Duration {
	return min(max(abortInterval, 20*took), maxAbortInterval)
}

func (p Plan) retry(ctx context.Context, step string, attempt func(context.Context) error) error {
	p.Progress(step)
	for ctx.Err() == nil {
		err := attempt(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			p.Progress(fmt.Sprintf("%s: %v", step, err))
		}
		delay.Sleep(ctx, retryInterval)
	}
	return ctx.Err()
}

// abortRequests fails the requests that wait for the volume's server.
func (p Plan) abortRequests(ctx context.Context, v Volume) error {
	if v.Block != "" {
		host, err := ReadHost()
		if err != nil {
			return err
		}
		return host.disconnectDisks(ctx, v, p.Volumes)
	}
	mount, err := openMount(v)
	if mount == nil {
		return err
	}
	defer mount.close()
	return mount.abortRequests()
}

func (p Plan) dropWrites(ctx context.Context, v Volume) error {
	if v.isNFS() {
		return v.dropNFSWrites(ctx)
	}
	return p.abortRequests(ctx, v)
}

// verifyReleased returns nil if the kernel has nothing left of the volume that could write.
func (v Volume) verifyReleased(ctx context.Context) error {
	if !v.NeedsRelease() {
		return nil
	}
	host, err := ReadHost()
	if err != nil {
		return err
	}
	switch mounts := host.mountsOf(v); {
	case len(mounts) > 0:
		return fmt.Errorf("it is still mounted at %s", mounts[0].Mountpoint)
	case v.Block != "":
		return v.verifyDisksRemoved(ctx)
	case host.activeAfterUnmount(v):
		return errStillActive
	}
	return nil
}
