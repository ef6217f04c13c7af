//go:build cluster

package poweroff

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestPoweroff_OnAFleet(t *testing.T) {
	if os.Getenv("TRIPOD_POWEROFF_TEST") == "" {
		t.Skip("this test needs a fleet of its own: run `make poweroff-test`")
	}
	s := newSite(t)
	s.startBMCs(t)
	s.sh(t, 1, "controld fencing enable --lease-time 6s")
	// The pods are on different hosts, so only the site-wide phases can order them.
	s.createPod(t, "application", worker, 4, "")
	s.createPod(t, "database", 2, 2, databaseVolume)
	s.createPod(t, "storage", 1, 0, "priorityClassName: system-cluster-critical")
	s.awaitInService(t)
	_ = t.Run("Cancel", s.testCancel) &&
		t.Run("TwoCommandsAndBMCs", s.testTwoCommandsAndBMCs) &&
		t.Run("NoQuorumAndLostCoordinator", s.testNoQuorumAndLostCoordinator) &&
		t.Run("PeerWithoutNodedAndRestore", s.testPeerWithoutNodedAndRestore)
}

func (s *site) checkOrder(t *testing.T) {
	t.Helper()
	got := slices.DeleteFunc(s.takeEvents(), func(event string) bool {
		return slices.Contains([]string{"stuck/stopping", "stuck-again/stopping", "slow/stopping", "late/stopping"}, event)
	})
	want := []string{"application/stopping", "application/stopped", "database/stopping", "database/stopped", "storage/stopping", "storage/stopped"}
	if !slices.Equal(got, want) {
		t.Errorf("got the events %v, want %v", got, want)
	}
}

func (s *site) testCancel(t *testing.T) {
	s.createPod(t, "slow", 1, 20, "")
	s.awaitInService(t)
	if plan := s.sh(t, 2, "controld poweroff --dry-run"); !strings.Contains(plan, "default/application, default/slow") {
		t.Errorf("got the plan\n%s\nwant both applications in one phase", plan)
	}
	result := make(chan error, 1)
	go func() {
		_, err := s.Script(1, "controld poweroff --yes")
		result <- err
	}()
	s.awaitEvent(t, "application/stopped")
	s.createPod(t, "late", 3, 20, "") // It must wait, and not fail.
	s.sh(t, 2, "controld poweroff --cancel")
	if err := <-result; err == nil || !strings.Contains(err.Error(), "was cancelled") {
		t.Errorf("got %v from the command, want it to report the cancellation", err)
	}
	s.awaitEvent(t, "slow/stopped")
	s.awaitInService(t)
	if events := s.takeEvents(); slices.Contains(events, "database/stopping") {
		t.Errorf("got the events %v, want the database to keep running", events)
	}
}

func (s *site) testTwoCommandsAndBMCs(t *testing.T) {
	deadline := time.Now().Add(3 * time.Minute)
	var commands sync.WaitGroup
	for _, peer := range []int{1, 3} {
		commands.Go(func() {
			out, err := s.Sh(t.Context(), peer, "controld poweroff --yes --deadline 3m")
			if t.Log(out); err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()
	s.awaitOff(t, deadline)
	s.checkOrder(t)
	must(t, s.Start(t.Context(), 2)) // This peer starts the other peers, and the leader starts the worker.
	s.awaitInService(t)
}

func (s *site) testNoQuorumAndLostCoordinator(t *testing.T) {
	s.createPod(t, "stuck", 1, 3600, "")
	_, err := s.Kubectl("delete", "machine", s.Host(worker))
	must(t, err)
	s.awaitInService(t)
	s.sh(t, 2, "systemctl stop controld")
	s.sh(t, 3, "systemctl stop controld")
	deadline := time.Now().Add(2 * time.Minute)
	s.sh(t, 1, "systemd-run -q controld poweroff --yes --deadline 2m")
	s.awaitEvent(t, "application/stopped")
	s.sh(t, 1, "until [ -e /var/lib/controld/power-on.json ]; do sleep 0.2; done; systemctl stop controld")
	s.sh(t, 2, "systemctl restart noded")
	s.awaitOff(t, deadline)
	s.checkOrder(t)

	// Without the pause, the worker would be fenced, and its pod evicted one second after the taint.
	must(t, s.Start(t.Context(), 1))
	await(t, "the worker has been unreachable for a while", func() error {
		node, err := s.kube.CoreV1().Nodes().Get(t.Context(), s.Host(worker), metav1.GetOptions{})
		if err == nil && !slices.ContainsFunc(node.Spec.Taints, func(taint corev1.Taint) bool {
			return taint.Key == corev1.TaintNodeUnreachable && taint.Effect == corev1.TaintEffectNoExecute && time.Since(taint.TimeAdded.Time) > 20*time.Second
		}) {
			err = fmt.Errorf("it has the taints %v", node.Spec.Taints)
		}
		return err
	})
	if status := s.sh(t, 2, "controld status 2>&1 || true"); !strings.Contains(status, "more for "+s.Host(worker)) {
		t.Errorf("got the status\n%s\nwant it to name the missing host", status)
	}
	s.checkNothingMoved(t)
	must(t, s.Start(t.Context(), worker))
	s.awaitInService(t)
}

func (s *site) testPeerWithoutNodedAndRestore(t *testing.T) {
	s.sh(t, 3, "noded reset --yes")
	_, err := s.Kubectl("delete", "node", s.Host(3))
	must(t, err)
	s.createPod(t, "stuck-again", 1, 3600, "")
	s.awaitInService(t)
	deadline := time.Now().Add(2 * time.Minute)
	out := s.sh(t, 1, "rm -f /var/lib/controld/snapshots/*manual*; controld poweroff --yes --deadline 2m || echo exit code $?")
	if t.Log(out); !strings.Contains(out, "default/stuck-again: it used all") || !strings.Contains(out, "exit code 2") {
		t.Error("got the output above, want exit code 2 and the name of the killed pod")
	}
	s.awaitOff(t, deadline)
	s.checkOrder(t)
	must(t, s.Start(t.Context(), worker))
	must(t, s.Start(t.Context(), 3))
	s.awaitInService(t)

	s.sh(t, 1, "controld snapshot restore --yes /var/lib/controld/snapshots/*manual*.db")
	if status := s.sh(t, 1, "controld status -o json || true"); strings.Contains(status, "site-powering") {
		t.Errorf("got the status\n%s\nwant no pause after the restore of the power-off's snapshot", status)
	}
	s.awaitInService(t)
}
