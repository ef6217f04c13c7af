package iptables

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	gosync "sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
)

// BenchmarkBackend reports the CPU time of the backend's operations, including the kernel's. Run it with -benchtime 1x.
func BenchmarkBackend(b *testing.B) {
	for _, n := range []int{1000, 10000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			cpuMilliseconds := func() float64 {
				var ts unix.Timespec
				must(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts))
				return float64(ts.Nano()) / 1e6
			}
			liveMiB := func() float64 {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				return float64(m.HeapAlloc) / (1 << 20)
			}
			measure := func(name string, runs int, f func(run int) error) {
				start := cpuMilliseconds()
				for i := range runs {
					must(b, f(i))
				}
				b.ReportMetric((cpuMilliseconds()-start)/float64(runs), name+"-ms")
			}
			ctx, all := context.Background(), make([]*dataplane.Service, n)
			for i := range all {
				all[i] = remoteService(i)
			}
			before := liveMiB()
			backend, err := New(Config{ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix("10.128.0.0/9")}})
			must(b, err)
			defer func() { must(b, errors.Join(backend.Cleanup(ctx), backend.Close())) }()
			measure("first-sync", 1, func(int) error { return backend.Sync(ctx, all) })
			b.ReportMetric(liveMiB()-before, "live-MiB")
			measure("resync", 1, func(int) error { return backend.Sync(ctx, all) })
			measure("verify", 1, func(int) error { _, err := backend.Verify(ctx, &gosync.Mutex{}); return err })
			measure("endpoint", 20, func(i int) error {
				s := remoteService(i)
				s.Endpoints[0].Addr = addrPort("10.199.0.1:8080")
				return backend.Update(ctx, []*dataplane.Service{s})
			})
			changed := make([]*dataplane.Service, 1000)
			for i := range changed {
				changed[i] = remoteService(i)
				changed[i].Endpoints = append(changed[i].Endpoints[1:], endpoints("10.250.0.1:8080")...)
			}
			measure("1000-endpoints", 1, func(int) error { return backend.Update(ctx, changed) })
		})
	}
}
