//go:build cluster

package poweroff

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func TestPoweroff_OnAFleet(t *testing.T) {
	s := newSite(t)
	s.startBMCs(t)
	s.Host(1).Run(t, "controld fencing enable --lease-time 6s")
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
	if plan := s.Host(2).Run(t, "controld poweroff --dry-run"); !strings.Contains(plan, "default/application, default/slow") {
		t.Errorf("got the plan\n%s\nwant both applications in one phase", plan)
	}
	result := make(chan error, 1)
	go func() {
		_, err := s.Host(1).Try("controld poweroff --yes")
		result <- err
	}()
	s.awaitEvent(t, "application/stopped")
	s.createPod(t, "late", 3, 20, "") // It must wait, and not fail.
	s.Host(2).Run(t, "controld poweroff --cancel")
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
			out, err := s.Host(peer).Try("controld poweroff --yes --deadline 3m")
			if t.Log(out); err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()
	s.awaitOff(t, deadline)
	s.checkOrder(t)
	s.Host(2).Start(t) // This peer starts the other peers, and the leader starts the worker.
	s.awaitInService(t)
}

func (s *site) testNoQuorumAndLostCoordinator(t *testing.T) {
	s.createPod(t, "stuck", 1, 3600, "")
	s.Kubectl(t, "delete", "machine", s.Host(worker).Name())
	s.awaitInService(t)
	s.Host(2).Run(t, "systemctl stop controld")
	s.Host(3).Run(t, "systemctl stop controld")
	deadline := time.Now().Add(2 * time.Minute)
	s.Host(1).Run(t, "systemd-run -q controld poweroff --yes --deadline 2m")
	s.awaitEvent(t, "application/stopped")
	s.Host(1).Run(t, "until [ -e /var/lib/controld/power-on.json ]; do sleep 0.2; done; systemctl stop controld")
	s.Host(2).Run(t, "systemctl restart noded")
	s.awaitOff(t, deadline)
	s.checkOrder(t)

	// Without the pause, the worker would be fenced, and its pod evicted one second after the taint.
	s.Host(1).Start(t)
	testbed.Await(t, "the worker has been unreachable for a while", func() error {
		node, err := s.kube.CoreV1().Nodes().Get(t.Context(), s.Host(worker).Name(), metav1.GetOptions{})
		if err == nil && !slices.ContainsFunc(node.Spec.Taints, func(taint corev1.Taint) bool {
			return taint.Key == corev1.TaintNodeUnreachable && taint.Effect == corev1.TaintEffectNoExecute && time.Since(taint.TimeAdded.Time) > 20*time.Second
		}) {
			err = fmt.Errorf("it has the taints %v", node.Spec.Taints)
		}
		return err
	})
	if status := s.Host(2).Run(t, "controld status 2>&1 || true"); !strings.Contains(status, "more for "+s.Host(worker).Name()) {
		t.Errorf("got the status\n%s\nwant it to name the missing host", status)
	}
	s.checkNothingMoved(t)
	s.Host(worker).Start(t)
	s.awaitInService(t)
}

func (s *site) testPeerWithoutNodedAndRestore(t *testing.T) {
	s.Host(3).Run(t, "noded reset --yes")
	s.Kubectl(t, "delete", "node", s.Host(3).Name())
	s.createPod(t, "stuck-again", 1, 3600, "")
	s.awaitInService(t)
	deadline := time.Now().Add(2 * time.Minute)
	out := s.Host(1).Run(t, "rm -f /var/lib/controld/snapshots/*manual*; controld poweroff --yes --deadline 2m || echo exit code $?")
	if t.Log(out); !strings.Contains(out, "default/stuck-again: it used all") || !strings.Contains(out, "exit code 2") {
		t.Error("got the output above, want exit code 2 and the name of the killed pod")
	}
	s.awaitOff(t, deadline)
	s.checkOrder(t)
	s.Host(worker).Start(t)
	s.Host(3).Start(t)
	s.awaitInService(t)

	s.Host(1).Run(t, "controld snapshot restore --yes /var/lib/controld/snapshots/*manual*.db")
	if status := s.Host(1).Run(t, "controld status -o json || true"); strings.Contains(status, "site-powering") {
		t.Errorf("got the status\n%s\nwant no pause after the restore of the power-off's snapshot", status)
	}
	s.awaitInService(t)
}
