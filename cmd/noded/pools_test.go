package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
)

func TestPoolRow_ExplainsZeroCapacity(t *testing.T) {
	for _, capacity := range []int64{0, 1 << 30} {
		var line string
		printDiskPoolRows([]disks.Pool{{Method: disks.Image, Capacity: capacity}}, func(_, format string, args ...any) { line = fmt.Sprintf(format, args...) })
		if strings.Contains(line, "reserved for the host") != (capacity == 0) {
			t.Errorf("capacity %d: got %q", capacity, line)
		}
	}
}
