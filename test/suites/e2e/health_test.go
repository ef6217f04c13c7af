//go:build cluster

package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// statusWarning runs a daemon's status command on a host, checks its exit code and returns the warning with the code.
func statusWarning(host int, daemon string, exitCode int, code health.Code) (health.Warning, error) {
	out, err := tryIn(host, fmt.Sprintf("code=0; %s status -o json 2>/dev/null || code=$?; test $code = %d", daemon, exitCode))
	if err != nil {
		return health.Warning{}, err
	}
	var report struct{ Health []health.Warning }
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return health.Warning{}, err
	}
	for _, w := range report.Health {
		if w.Code == code && !w.Since.IsZero() && w.NextStep != "" {
			return w, nil
		}
	}
	return health.Warning{}, fmt.Errorf("%s status: got %+v, want %s with its start time and next step", daemon, report.Health, code)
}

// awaitWarningSeries waits until the metrics at an API path of host 1 have, or lack, the series of a code.
func awaitWarningSeries(t *testing.T, path string, code health.Code, want bool) {
	t.Helper()
	api := client(t, cluster.Addr(1)).RESTClient()
	eventually(t, time.Minute, "the series of "+string(code), func() error {
		page, err := api.Get().AbsPath(path).DoRaw(t.Context())
		if got := strings.Contains(string(page), fmt.Sprintf("tripod_health_warnings{code=%q", code)); err == nil && got != want {
			return fmt.Errorf("%s has the series: got %t, want %t", path, got, want)
		}
		return err
	})
}

func TestHealth_NodeWarningInMetricAndStatus(t *testing.T) {
	const host, file = 2, "/etc/noded/noded.yaml"
	reserveHost(t, host)
	metrics := "/api/v1/nodes/" + cluster.Host(host) + "/proxy/metrics"
	repair := func() { in(t, host, "sed -i /^noSuchKey:/d "+file) }
	t.Cleanup(repair)
	broken := time.Now().Truncate(time.Second)
	in(t, host, "echo 'noSuchKey: 1' >>"+file)

	// No status command has run, so only the background check can find the problem.
	awaitWarningSeries(t, metrics, health.NodeConfigInvalid, true)
	seen := time.Now()
	w, err := statusWarning(host, "noded", 1, health.NodeConfigInvalid)
	if err != nil || w.Host != cluster.Host(host) || w.Since.Before(broken) || w.Since.After(seen) {
		t.Errorf("got %+v, %v, want a warning of host %d that began between %v and %v", w, err, host, broken, seen)
	}
	repair()
	awaitWarningSeries(t, metrics, health.NodeConfigInvalid, false)
}

func TestHealth_BothDaemonsNameALostQuorum(t *testing.T) {
	enter(t, stageNoQuorum)
	awaitWarningSeries(t, "/metrics", health.QuorumLost, true)
	eventually(t, 30*time.Second, "the peer stops serving", func() error {
		_, err := statusWarning(1, "controld", 3, health.QuorumLost)
		return err
	})
	if w, err := statusWarning(3, "noded", 1, health.QuorumLost); err != nil || !strings.Contains(w.Message, cluster.Addr(1)) {
		t.Errorf("got %+v, %v, want a warning that names the remaining peer", w, err)
	}

	enter(t, stageAfterOutage)
	if out := in(t, 3, "noded status || true"); strings.Contains(out, string(health.QuorumLost)) {
		t.Errorf("got %s, want no lost quorum after the peers have returned", out)
	}
	awaitWarningSeries(t, "/metrics", health.QuorumLost, false)
}

func TestWhy_AnswersOnEveryPeer(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	kubectl(t, "-n", ns, "run", "pending", "--image=tripod.local/web:1", `--overrides={"spec": {"nodeSelector": {"no": "node"}}}`)
	for host := 1; host <= hosts; host++ {
		eventually(t, time.Minute, "the scheduler's answer on "+cluster.Host(host), func() error {
			out, err := tryIn(host, "controld why pod "+ns+"/pending")
			if err == nil && !strings.Contains(out, "is waiting, according to scheduler") {
				return fmt.Errorf("got %q, want what the pod is waiting for", out)
			}
			return err
		})
	}
}
