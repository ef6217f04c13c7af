//go:build cluster

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// daemonMetric matches the metrics that describe the daemons. Those of pods are in TestMetrics_DashboardSeries.
var daemonMetric = regexp.MustCompile(`(?m)^(controld|noded|scheduler|tripod)_\w+$`)

// conditionalMetric matches the metrics that have no series before a snapshot is due, a controller has failed, a
// BGPPeer or a Machine exists, or backups or fencing are enabled.
var conditionalMetric = regexp.MustCompile(`^(controld_(snapshot|backup|fencing)_|controld_node_switched_off$|noded_fencing_|tripod_bgp_|` +
	`tripod_controller_(panics|restarts|reconcile_errors|reconcile_timeouts)_total$)`)

// TestMetrics_ReleasedNamesAreServed complements test/suites/compat, which finds a metric in the source even if no daemon
// registers it.
func TestMetrics_ReleasedNamesAreServed(t *testing.T) {
	parallel(t)
	recorded, err := os.ReadFile(filepath.Join(fleet.Top(), "test/suites/compat/testdata/07cc3d6/metrics.txt"))
	if err != nil {
		t.Fatal(err)
	}
	missing := slices.DeleteFunc(daemonMetric.FindAllString(string(recorded), -1), conditionalMetric.MatchString)
	if len(missing) == 0 {
		t.Fatal("got no metric names from the recorded file, want some")
	}

	// Some metrics have no series until a pod was scheduled, a pod fitted no node, and a name was looked up.
	ns := namespace(t)
	kubectl(t, "-n", ns, "run", "fits", "--image=tripod.local/client:1", `--overrides={"spec": {"terminationGracePeriodSeconds": 0}}`,
		"--command", "--", "sh", "-c", "while :; do nslookup kubernetes.default.svc.cluster.local; sleep 5; done")
	kubectl(t, "-n", ns, "run", "pending", "--image=tripod.local/web:1", `--overrides={"spec": {"nodeSelector": {"no": "node"}}}`)

	eventually(t, 2*time.Minute, "the daemons serve every released metric", func() error {
		for i := 1; i <= hosts; i++ {
			peer := client(t, cluster.Addr(i)).RESTClient()
			for _, path := range []string{"/metrics", "/api/v1/nodes/" + cluster.Host(i) + "/proxy/metrics"} {
				page, err := peer.Get().AbsPath(path).DoRaw(t.Context())
				if err != nil {
					return err
				}
				missing = slices.DeleteFunc(missing, func(name string) bool { return strings.Contains(string(page), "# TYPE "+name+" ") })
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("no daemon serves %s", strings.Join(missing, ", "))
		}
		return nil
	})
}
