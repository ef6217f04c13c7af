//go:build cluster

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	policyv1 "k8s.io/api/policy/v1"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

const reportPod = `
apiVersion: v1
kind: Pod
metadata: {name: oom}
spec:
  terminationGracePeriodSeconds: 0
  restartPolicy: Never
  containers:
  - name: main
    image: tripod.local/client:1
    command: [sh, -c, "sleep 2; exec dd if=/dev/zero of=/dev/null bs=100M count=1"]
    resources: {limits: {memory: 32Mi}}
  - name: idle
    image: tripod.local/client:1
    command: [sleep, "3600"]
`

// siteReport is the data in the page of `controld report`.
type siteReport struct {
	Gaps     []string
	Hosts    consoleapi.Hosts
	Timeline consoleapi.Timeline
}

func readReport(host int) (report siteReport, err error) {
	page, err := tryIn(host, "controld report -")
	if err != nil {
		return report, err
	}
	_, data, _ := strings.Cut(page, `<script id="data" type="application/json">`)
	err = json.NewDecoder(strings.NewReader(data)).Decode(&report)
	return report, err
}

// checkEntries compares how many entries, as "kind;object;message;user", start with each regular expression.
func (r siteReport) checkEntries(counts map[string]int) error {
	var lines strings.Builder
	for _, e := range r.Timeline.Entries {
		fmt.Fprintf(&lines, "%s;%s;%s;%s\n", e.Kind, e.Object, e.Message, e.User)
	}
	for pattern, want := range counts {
		if got := len(regexp.MustCompile("(?m)^"+pattern).FindAllString(lines.String(), -1)); got != want {
			return fmt.Errorf("got %d entries for %s, want %d; the newest are:\n%.2000s", got, pattern, want, lines.String())
		}
	}
	return nil
}

// checkMeasurements requires the usage of three nodes, and a complete sample from three peers.
func (r siteReport) checkMeasurements() error {
	var nodes, peers int
	for _, node := range r.Hosts.Nodes {
		if node.Memory != nil && node.Memory.Used > 0 {
			nodes++
		}
	}
	for _, series := range r.Timeline.Series {
		for _, s := range series.Samples {
			if s.APIMillis > 0 && s.FsyncMillis > 0 && s.MemoryBytes > 0 {
				peers++
				break
			}
		}
	}
	if nodes < 3 || peers < 3 {
		return fmt.Errorf("got the usage of %d nodes and samples of %d peers, want 3 of each; gaps: %q", nodes, peers, r.Gaps)
	}
	return nil
}

// checkLatestElection looks only at the newest election, because terms start again after a restore.
func (r siteReport) checkLatestElection(want string) error {
	for _, e := range r.Timeline.Entries {
		if e.Kind == "election" {
			if e.Message != want {
				return fmt.Errorf("got election %q, want %q", e.Message, want)
			}
			return nil
		}
	}
	return fmt.Errorf("got no election, want %q", want)
}

func TestReport_TimelineOutlivesRestarts(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	manifest(t, ns, reportPod)
	// A user of its own keeps this test's changes within the rate limit, whatever the other tests write.
	changeThrough := func(host int, args ...string) {
		kubectl(t, append([]string{"--server", restConfig(t, cluster.Addr(host)).Host, "-n", ns, "--as", ns, "--as-group", "system:masters"}, args...)...)
	}
	changeThrough(1, "create", "configmap", "first")
	changeThrough(1, "delete", "configmap", "first", "--dry-run=server")
	changeThrough(2, "create", "configmap", "second")
	want := map[string]int{
		"change;configmaps " + ns + "/first;Created;.+ as " + ns:    1,
		"change;configmaps " + ns + "/first;Deleted":                0,
		"oom;pod " + ns + "/oom;Container main .*memory limit 32Mi": 1,
	}
	onlyOnHost2 := map[string]int{"change;configmaps " + ns + "/second;Created": 1}
	awaitCompleteReport := func(host int) {
		t.Helper()
		eventually(t, 2*time.Minute, "the report has the entries of all peers", func() error {
			report, err := readReport(host)
			s, statusErr := status(host)
			return errors.Join(err, statusErr, report.checkEntries(want), report.checkEntries(onlyOnHost2), report.checkMeasurements(),
				report.checkLatestElection(fmt.Sprintf("%s is the leader in term %d", s.Leader, s.Term)))
		})
	}
	awaitCompleteReport(1)
	eviction := &policyv1.Eviction{}
	eviction.Namespace, eviction.Name = ns, "oom"
	if err := client(t, "").PolicyV1().Evictions(ns).Evict(t.Context(), eviction); err != nil {
		t.Fatal(err)
	}
	want["eviction;pod "+ns+"/oom;"] = 1
	awaitCompleteReport(1)

	checkDuring := func(outage stage) {
		report, err := readReport(1)
		if err := errors.Join(err, report.checkEntries(want)); err != nil {
			t.Errorf("%s: %v", stages[outage].name, err)
		}
		if len(report.Gaps) == 0 || len(report.Hosts.Nodes) < 3 {
			t.Errorf("%s: got %d nodes and gaps %q, want all nodes and a note about the other peers", stages[outage].name, len(report.Hosts.Nodes), report.Gaps)
		}
	}
	enterOutageStage(t, stageNoQuorum)
	checkDuring(stageNoQuorum)
	enter(t, stageNoPeers)
	checkDuring(stageNoPeers)
	enter(t, stageAfterOutage)
	awaitCompleteReport(3)
}
