//go:build cluster

package backup

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// fillScript writes 1 MiB in 16 files to each staged volume, and prints their number.
const fillScript = `dirs=$(findmnt -rno TARGET | grep '/globalmount$' | sort -u)
for dir in $dirs; do head -c 1M /dev/urandom | split -b 64K - "$dir/file-"; done
echo $dirs | wc -w`

// timeManyVolumes times the first backup of many running pods with one volume each, and an unchanged second one.
func timeManyVolumes(t *testing.T, bed *testbed.Testbed) []figure.Figure {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("PVCS"), "100"))
	testbed.Must(t, err)
	h := bed.Host(1)
	var manifests strings.Builder
	for i := range count {
		fmt.Fprintf(&manifests, workloadManifest, "ext4", 32, fmt.Sprintf("data-%d", i))
	}
	bed.Apply(t, "default", manifests.String())
	h.AwaitEqual(t, "kubectl get pods -l bench=backup --field-selector status.phase=Running -o name | wc -l", strconv.Itoa(count))
	if got := h.Run(t, fillScript); got != strconv.Itoa(count) {
		t.Fatalf("got %s staged volumes, want %d", got, count)
	}
	var figures []figure.Figure
	usage := watchDaemons(t, h)
	for i, run := range []string{"first backup", "unchanged second backup"} {
		start := time.Now()
		set := createSet(t, h)
		figures = append(figures, figure.Alone(run, "s", time.Since(start).Seconds()))
		if len(set.Volumes) != count {
			t.Fatalf("%s: got %d volumes, want %d", run, len(set.Volumes), count)
		}
		for _, v := range set.Volumes {
			if v.Outcome != sitebackup.Saved || v.Data.Bytes < 1<<20 || (v.Data.AddedBytes >= 1<<20) != (i == 0) {
				t.Fatalf("%s: got %+v, want a saved volume whose data only the first backup adds", run, v)
			}
		}
	}
	figures = append(figures, usage()...)
	for i := range figures {
		figures[i].Name = fmt.Sprintf("%d PVCs on ext4: %s", count, figures[i].Name)
	}
	return figures
}
