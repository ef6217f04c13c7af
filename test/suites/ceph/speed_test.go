//go:build cluster

package ceph

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	speedRounds = 5
	syncWrites  = 300
	streamMiB   = 64
)

// timeScript prints the nanoseconds for the small writes and for the large one, in the directory DIR.
var timeScript = fmt.Sprintf(`for options in 'bs=4k count=%d oflag=dsync' 'bs=1M count=%d conv=fsync'; do
  began=$(date +%%s%%N); dd if=/dev/zero of=DIR/file $options status=none; echo $(($(date +%%s%%N) - began)); rm DIR/file
done`, syncWrites, streamMiB)

// testSpeed prints the medians of rounds in which the three kinds of storage take turns. It asserts no figure.
func testSpeed(t *testing.T) {
	h := bed.Host(1)
	remove(t, "pod/on-ceph", "pod/on-local", "pvc/on-ceph", "pvc/on-local")
	bed.Apply(t, "default", claim("on-ceph", "shared", "ReadWriteOnce", "1Gi", "")+pod("on-ceph", "on-ceph", h, idle)+
		claim("on-local", "local", "ReadWriteOnce", "256Mi", "")+pod("on-local", "on-local", h, idle))
	h.Run(t, "mkdir -p /mnt/by-hand; systemd-run --scope --quiet ceph-fuse /mnt/by-hand >/dev/null 2>&1")
	// The host's dd writes to the pod's mount, so that all sides use the same program.
	mountOf := func(name string) string {
		inPod(t, name, "true")
		return h.Run(t, "ls -d /var/lib/kubelet/pods/*/volumes/*/"+volumeOf(t, name)+"/mount")
	}
	sides := []struct {
		name, dir        string
		latency, seconds []float64
	}{
		{name: "class shared", dir: mountOf("on-ceph")},
		{name: "CephFS mounted by hand", dir: "/mnt/by-hand"},
		{name: "class local", dir: mountOf("on-local")},
	}
	for round := range speedRounds {
		for turn := range sides {
			side := &sides[(round+turn)%len(sides)]
			times := strings.Fields(h.Run(t, strings.ReplaceAll(timeScript, "DIR", side.dir)))
			small, smallErr := strconv.ParseFloat(times[0], 64)
			large, largeErr := strconv.ParseFloat(times[1], 64)
			testbed.Must(t, smallErr)
			testbed.Must(t, largeErr)
			side.latency, side.seconds = append(side.latency, small/1e6/syncWrites), append(side.seconds, large/1e9)
		}
	}
	median := func(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
	for _, side := range sides {
		t.Logf("figure: %s: %.2f ms for a synchronous 4 KiB write, %.0f MiB/s; the class shared has %.2f and %.2f times its speed", side.name,
			median(side.latency), streamMiB/median(side.seconds), median(side.latency)/median(sides[0].latency), median(side.seconds)/median(sides[0].seconds))
	}
	h.Run(t, "umount /mnt/by-hand")
	remove(t, "pod/on-ceph", "pod/on-local", "pvc/on-ceph", "pvc/on-local")
}
