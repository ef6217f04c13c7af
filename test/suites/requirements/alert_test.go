//go:build cluster

package requirements

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const latencyBuckets = "scheduler_pod_scheduling_sli_duration_seconds_bucket"

// A webhook delays real bindings. promtool then evaluates the shipped rules over the leader's histogram, with the measured
// increase repeated every minute, so that the test does not have to last as long as the rule waits.
func TestSchedulingAlert_FiresOnSlowBindings(t *testing.T) {
	bed.AwaitHealthy(t)
	leader := bed.Leader(t)
	address, caBundle := serveTLS(t, http.HandlerFunc(admitSlowly), nil)
	apply(t, fmt.Sprintf(`
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: slow}
webhooks:
- name: slow.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {url: "https://%s", caBundle: %s}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods/binding, configmaps]}]`, address, caBundle))
	leader.AwaitEqual(t, "kubectl create configmap probe --dry-run=server 2>&1 | grep -o delayed", "delayed")

	before := scrapeLatency(t, leader)
	apply(t, deployment("slow", 2, 10, ""))
	var after map[string]float64
	const total = latencyBuckets + `{attempts="1",le="+Inf"}`
	poll.UntilEqual(t, waitLimit, "the histogram counts both pods", before[total]+2, func() float64 {
		after = scrapeLatency(t, leader)
		return after[total]
	}, poll.Every(time.Second))

	var series strings.Builder
	for name, value := range after {
		fmt.Fprintf(&series, "  - {series: '%s', values: '%[2]vx20 %[2]v+%[3]vx20'}\n", name, before[name], value-before[name])
	}
	dir := t.TempDir()
	testbed.Must(t, os.WriteFile(filepath.Join(dir, "test.yaml"), fmt.Appendf(nil, `
rule_files: [%q]
evaluation_interval: 1m
tests:
- interval: 1m
  input_series:
%s
  promql_expr_test:
  - {expr: &firing 'count(ALERTS{alertname="TripodSchedulingSlow", alertstate="firing"})', eval_time: 20m, exp_samples: []}
  - {expr: *firing, eval_time: 35m, exp_samples: [{labels: '{}', value: 1}]}
`, filepath.Join(fleet.Top(), "examples/prometheus/rules.yaml"), &series), 0o600))
	promtool := exec.CommandContext(t.Context(), "sh", "-ec", `FETCH_RELEASE=bookworm "$0/packaging/fetch-debs" none . prometheus
		dpkg-deb -x prometheus_*.deb .
		usr/bin/promtool test rules test.yaml "$0/examples/prometheus/rules_test.yaml"`, fleet.Top())
	promtool.Dir = dir
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s\n%s", err, out, &series)
	}
}

func admitSlowly(w http.ResponseWriter, r *http.Request) {
	var review struct{ Request struct{ UID string } }
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	time.Sleep(1200 * time.Millisecond) // This is above the alert's threshold.
	replyJSON(w, `{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","response":{"uid":%q,"allowed":true,"warnings":["delayed"]}}`, review.Request.UID)
}

func scrapeLatency(t *testing.T, peer testbed.Host) map[string]float64 {
	t.Helper()
	values := map[string]float64{}
	for line := range strings.Lines(peer.Run(t, "kubectl get --raw /metrics")) {
		if strings.HasPrefix(line, latencyBuckets) {
			fields := strings.Fields(line)
			value, err := strconv.ParseFloat(fields[1], 64)
			testbed.Must(t, err)
			values[fields[0]] = value
		}
	}
	return values
}
