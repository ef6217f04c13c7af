//go:build system

package store

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
)

// connections is how many connections so many clients share.
func connections(clients int) int { return min(max(clients/16, 1), 48) }

// pick returns the connection or member for a client's call. A single client uses all of them in turn. Otherwise the
// election would decide its figure, because a put through a follower is slower than one through the leader.
func pick[T any](targets []T, clients, client int, call int64) T {
	if clients == 1 {
		return targets[int(call)%len(targets)]
	}
	return targets[client%len(targets)]
}

// keyspace is how many different keys are written.
const keyspace = 10_000

func key(n int64) string { return fmt.Sprintf("/bench/key-%08d", n%keyspace) }

// value returns size bytes that do not compress to nothing.
func value(size int) string {
	b := make([]byte, size)
	x := uint32(size)
	for i := range b {
		x = x*1664525 + 1013904223
		b[i] = 'a' + byte(x>>24)%26
	}
	return string(b)
}

// puts measures puts through all members.
func puts(t *testing.T, s scale) []figure.Figure {
	a, b := start(t, ours), start(t, etcd)
	var figures []figure.Figure
	for _, size := range s.sizes {
		for _, n := range s.clients {
			round := func(c *cluster) func() load.Result {
				conns := c.clients(t, max(connections(n), members))
				v := value(size)
				return func() load.Result {
					defer c.profile(t, fmt.Sprintf("put %d B %d", size, n), s.limits.Time)()
					return load.Drive(t, n, s.limits, func() time.Duration { return c.cpu(t) }, func(i int, call int64) error {
						ctx, cancel := context.WithTimeout(context.Background(), patience)
						defer cancel()
						_, err := pick(conns, n, i, call).Put(ctx, key(call), v)
						return err
					})
				}
			}
			x, y := load.InTurn(s.rounds, round(a), round(b))
			figures = append(figures, load.Compared(fmt.Sprintf("put, %d B, %d clients", size, n), x, y)...)
		}
	}
	return figures
}

// reads measures gets of one key, linearizable and serializable, from all members.
func reads(t *testing.T, s scale) []figure.Figure {
	a, b := start(t, ours), start(t, etcd)
	for _, c := range []*cluster{a, b} {
		fill(t, c, s.preload, 256)
	}
	var figures []figure.Figure
	for _, kind := range []struct {
		name string
		opts []clientv3.OpOption
	}{{"linearizable read", nil}, {"serializable read", []clientv3.OpOption{clientv3.WithSerializable()}}} {
		for _, n := range s.readers {
			clientCPU := map[*cluster][]load.Result{}
			round := func(c *cluster) func() load.Result {
				conns := c.clients(t, connections(n))
				return func() load.Result {
					defer c.profile(t, fmt.Sprintf("%s %d", kind.name, n), s.limits.Time)()
					var before, after time.Duration // Drive's last two samples enclose the measurement.
					sample := func() time.Duration {
						before, after = after, ownCPU(t)
						return c.cpu(t)
					}
					result := load.Drive(t, n, s.limits, sample, func(i int, call int64) error {
						ctx, cancel := context.WithTimeout(context.Background(), patience)
						defer cancel()
						_, err := conns[i%len(conns)].Get(ctx, fillKey(int(call)%s.preload), kind.opts...)
						return err
					})
					clientCPU[c] = append(clientCPU[c], load.Result{Ops: result.Ops, CPU: after - before})
					return result
				}
			}
			x, y := load.InTurn(s.rounds, round(a), round(b))
			name := fmt.Sprintf("%s, 256 B, %d clients", kind.name, n)
			figures = append(figures, load.Compared(name, x, y)...)
			figures = append(figures, figure.Less(name+", client CPU time per operation", "µs",
				load.Median(clientCPU[a], load.Result.CPUPerOp), load.Median(clientCPU[b], load.Result.CPUPerOp)))
		}
	}
	return figures
}

// ownCPU returns the CPU time of this process. Its clients share the CPUs with the servers, which limits the throughput.
func ownCPU(t testing.TB) time.Duration {
	t.Helper()
	d, err := load.CPU(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func fillKey(i int) string { return fmt.Sprintf("/fill/key-%08d", i) }

// distinctValue returns random bytes that depend on the key, so that the store cannot compress them against each other.
func distinctValue(key, size int) string {
	random := rand.NewPCG(uint64(key), 1)
	b := make([]byte, 0, size+8)
	for len(b) < size {
		b = binary.LittleEndian.AppendUint64(b, random.Uint64())
	}
	return string(b[:size])
}

// fill puts n keys, many in a transaction.
func fill(t testing.TB, c *cluster, n, size int) {
	t.Helper()
	const ops = 100
	conns := c.clients(t, 6)
	load.Drive(t, 24, load.Limits{Ops: (n + ops - 1) / ops}, func() time.Duration { return 0 }, func(i int, call int64) error {
		var puts []clientv3.Op
		for k := int(call-1) * ops; k < min(int(call)*ops, n); k++ {
			puts = append(puts, clientv3.OpPut(fillKey(k), distinctValue(k, size)))
		}
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		for {
			_, err := conns[i%len(conns)].Txn(ctx).Then(puts...).Commit()
			if err == nil || ctx.Err() != nil {
				return err
			}
			// A server that is behind refuses, or does not answer in time: to put the same again does no harm.
			time.Sleep(50 * time.Millisecond)
		}
	})
}
