//go:build cluster

package fencing

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const requestInterval = pgwriters.RequestInterval

var (
	bed *testbed.Testbed
	// firstHost runs all workloads at the start of a test.
	firstHost testbed.Host
)

func TestMain(m *testing.M) {
	spec := testbed.Spec{Name: "fencing", Peers: 3, Images: []string{"web", "postgres"}, FilesAt: "/srv/fencing", BeforeBoot: buildCSIDriver}
	testbed.Main(m, spec, func(b *testbed.Testbed) { bed, firstHost = b, b.Host(3) })
}

func buildCSIDriver(b *testbed.Testbed) error {
	return b.Stream(context.Background(), `go build -ldflags '-s -w' -o "$TRIPOD_FILES/" ./test/suites/fencing/internal/csinode`)
}

// nextHost returns another host.
func nextHost(h testbed.Host) testbed.Host { return bed.Host(h.Number%len(bed.Hosts()) + 1) }

// hostOf returns the host of a scheduled pod.
func hostOf(t *testing.T, pod v1.Pod) testbed.Host {
	t.Helper()
	h, found := bed.HostNamed(pod.Spec.NodeName)
	if !found {
		t.Fatalf("no host has the name %q", pod.Spec.NodeName)
	}
	return h
}

// inBackground runs each task in a goroutine, until the test ends or the returned function is called.
func inBackground(t *testing.T, tasks ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(func() { task(ctx) })
	}
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// makeLeader transfers the Raft leadership to the host.
func makeLeader(t *testing.T, h testbed.Host) {
	t.Helper()
	testbed.Await(t, h.Name()+" leads", func() error {
		leader, err := bed.Cluster().Leader()
		if err != nil || bed.Host(leader) == h {
			return err
		}
		members, err := bed.Host(leader).Etcdctl("member", "list")
		for member := range strings.Lines(members) {
			if id, rest, _ := strings.Cut(member, ","); strings.Contains(rest, " "+h.Name()+",") {
				_, err = bed.Host(leader).Etcdctl("move-leader", id)
			}
		}
		return fmt.Errorf("host %d leads; the transfer returned %v", leader, err)
	})
}
