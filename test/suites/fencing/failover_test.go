//go:build cluster

package fencing

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// failoverRequestTimeout makes the writers give up their old connections before the earliest possible failover.
const failoverRequestTimeout = 4 * time.Second

// fault is one way in which the database's host fails.
type fault struct {
	name string
	// onLeader makes the host the Raft leader first.
	onLeader       bool
	inject, repair func(context.Context, int) error
	// whileFenced has additional checks, which run before the repair.
	whileFenced func(*failover, *testing.T)
	// reboots means that the exempt pods restart too.
	reboots bool
	// staysConnected means that the exempt pods remain reachable, unlike in the failure that whatif predicts.
	staysConnected bool
}

func TestFailover_MovesTheDatabaseWithoutLosingRows(t *testing.T) {
	bed.Host(1).Run(t, "controld fencing enable --lease-time 6s")
	volume := deployWorkloads(t)
	writers := pgwriters.Start(t, bed, failoverRequestTimeout)

	faults := []fault{
		// This fault is first because the database has not yet left the host of the exempt pods.
		{name: "CableCut", inject: bed.Fleet.Cut, repair: bed.Fleet.Heal, whileFenced: (*failover).checkOnlyExemptPodsAnswer},
		{name: "PowerCut", inject: bed.Fleet.Kill, repair: bed.Fleet.Start, reboots: true},
		{name: "Freeze", inject: bed.Fleet.Freeze, repair: bed.Fleet.Thaw},
		{name: "LeaderCableCut", onLeader: true, inject: bed.Fleet.Cut, repair: bed.Fleet.Heal},
		{name: "LeaderPowerCut", onLeader: true, inject: bed.Fleet.Kill, repair: bed.Fleet.Start, reboots: true},
		{name: "LeaderFreeze", onLeader: true, inject: bed.Fleet.Freeze, repair: bed.Fleet.Thaw},
		{name: "Operator", inject: fenceByCommand, repair: uncordon, staysConnected: true},
		{name: "StoppedDaemons", inject: stopDaemonsAndCut, repair: continueDaemons, whileFenced: (*failover).checkKernelBlocksAlone},
	}
	if testing.Short() {
		faults = faults[:1]
	}
	for _, fault := range faults {
		passed := t.Run(fault.name, func(t *testing.T) {
			f := &failover{fault: fault, volume: volume, writers: writers}
			f.prepare(t)
			prediction := predictFailure(t, f.victim)
			f.injectAndMeasure(t)
			f.checkFenced(t)
			if !f.staysConnected {
				f.checkPrediction(t, prediction)
			}
			if f.whileFenced != nil {
				f.whileFenced(f, t)
			}
			testbed.Must(t, f.repair(t.Context(), f.victim.Number))
			f.checkReturn(t)
		})
		if !passed {
			return // The next fault needs three healthy hosts.
		}
	}
}

func fenceByCommand(ctx context.Context, i int) error {
	_, err := bed.Fleet.Sh(ctx, nextHost(bed.Host(i)).Number, "controld fencing fence --yes "+bed.Host(i).Name())
	return err
}

func uncordon(_ context.Context, i int) error {
	_, err := bed.TryKubectl("uncordon", bed.Host(i).Name())
	return err
}

// stopDaemonsAndCut also keeps systemd from restarting the daemons, which it would do when they miss their keepalives.
func stopDaemonsAndCut(ctx context.Context, i int) error {
	if _, err := bed.Fleet.Sh(ctx, i, "systemctl service-watchdogs no; systemctl kill --signal=STOP noded noded-fencing"); err != nil {
		return err
	}
	return bed.Fleet.Cut(ctx, i)
}

func continueDaemons(ctx context.Context, i int) error {
	_, err := bed.Fleet.Sh(ctx, i, "systemctl kill --signal=CONT noded noded-fencing; systemctl service-watchdogs yes")
	return err
}

// failover is the state of the test of one fault.
type failover struct {
	fault
	volume  *sharedVolume
	writers *pgwriters.Writers

	victim, survivor testbed.Host
	// client uses the survivor's peer.
	client kubernetes.Interface
	// pods and leases are the victim's pods and all lease IDs before the fault.
	pods   map[string]v1.Pod
	leases map[string]string
}

// prepare makes the database's host the victim, and moves the stateless pod there too.
func (f *failover) prepare(t *testing.T) {
	f.victim = hostOf(t, waitForPod(t, bed.Host(1).Client(t), "db", bed.Hosts()...))
	f.survivor = nextHost(f.victim)
	f.client = f.survivor.Client(t)
	if _, found := podsOn(t, f.client, f.victim)["web"]; !found {
		scheduleOnlyOn(t, f.victim, func() {
			f.survivor.Kubectl(t, "-n", namespace, "delete", "pods", "--selector=app=web")
			waitForPod(t, f.client, "web", f.victim)
		})
	}
	bed.AwaitHealthy(t)
	if f.onLeader {
		makeLeader(t, f.victim)
	} else {
		makeLeader(t, f.survivor)
	}
	startAttacher(t, f.survivor)
	f.writers.WaitForProgress(t)
	f.leases = bed.AwaitFencingState(t, fencingapi.FencingArmed)
	f.pods = podsOn(t, f.client, f.victim)
	testbed.Must(t, requestPod(f.victim, f.pods["web"], 60))
	f.waitForExemptions(t)
}

// waitForExemptions is needed because a new pod is fenced until the control plane has recorded its exemption.
func (f *failover) waitForExemptions(t *testing.T) {
	testbed.Await(t, "the exemptions of "+f.victim.Name(), func() error {
		status, err := testbed.Decode[agentapi.Status](f.victim, "noded fencing status -o json")
		if err != nil {
			return err
		}
		for app, pod := range f.pods {
			if got, want := slices.Contains(status.Exempt, string(pod.UID)), slices.Contains(exemptApps, app); got != want {
				return fmt.Errorf("%s is exempt: got %v, want %v", pod.Name, got, want)
			}
		}
		return nil
	})
}

func (f *failover) injectAndMeasure(t *testing.T) {
	timeline := startTimeline(t, f.client, f.victim, f.pods["web"].Name)
	earlierMounts := len(f.volume.Mounts())
	start := time.Now()
	defer timeline.print(t, start)
	t.Logf("%s fails", f.victim.Name())
	testbed.Must(t, f.inject(t.Context(), f.victim.Number))

	timeline.waitFor(t, eventTainted)
	first := f.writers.WaitForCommit(t, "a commit by a new instance", func(c pgwriters.Commit) bool {
		return c.At.After(start) && c.Instance != f.pods["db"].UID
	})
	timeline.add(eventDBAnswers, first.At)
	timeline.waitFor(t, eventWebAnswers)

	mounts := f.volume.Mounts()[earlierMounts-1:]
	if len(mounts) != 2 || mounts[0].Writes == 0 || mounts[1].Writes == 0 {
		t.Fatalf("the storage server saw %+v, want writes from one old and one new mount", mounts)
	}
	timeline.add("the last write of the old instance arrives", mounts[0].LastWrite)
	timeline.add("the volume is mounted on the new node", mounts[1].Started)
}

func (f *failover) checkFenced(t *testing.T) {
	testbed.Must(t, f.volume.Check())
	f.writers.CheckNoRowLost(t, f.survivor)
	node, err := f.client.CoreV1().Nodes().Get(t.Context(), f.victim.Name(), metav1.GetOptions{})
	testbed.Must(t, err)
	for _, condition := range node.Status.Conditions {
		if condition.Type == v1.NodeReady && condition.Status == v1.ConditionTrue {
			t.Errorf("the fenced node has the condition %+v, want it not to be ready", condition)
		}
	}
	why := f.survivor.Run(t, "controld why node "+f.victim.Name()+" || test $? = 2")
	t.Logf("controld why node:\n%s", why)
	for _, want := range []string{"is fenced", "its lease had expired"} {
		if !strings.Contains(why, want) {
			t.Errorf("controld why node does not mention %q", want)
		}
	}
}

func (f *failover) checkOnlyExemptPodsAnswer(t *testing.T) {
	for _, app := range exemptApps {
		if err := requestPod(f.victim, f.pods[app], 60); err != nil {
			t.Errorf("the exempt pod of %s does not answer on its disconnected node: %v", app, err)
		}
	}
	if requestPod(f.victim, f.pods["web"], 1) == nil {
		t.Error("the old stateless pod still answers on its fenced node")
	}
}

// checkKernelBlocksAlone reconnects a host whose old database still runs, because no daemon could freeze or kill it.
func (f *failover) checkKernelBlocksAlone(t *testing.T) {
	if bytes, _ := f.volume.pendingData(t, f.victim); bytes == 0 {
		t.Fatal("the old instance has no pending write, so the test would prove nothing")
	}
	f.victim.Heal(t)
	testbed.Await(t, "the victim's network", func() error {
		conn, err := bed.Fleet.Dial(t.Context(), "tcp", net.JoinHostPort(f.victim.Addr(), "6443"))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	_, nextAttempt := f.volume.pendingData(t, f.victim)
	time.Sleep(nextAttempt + time.Second)
	if requestPod(f.survivor, f.pods["web"], 2) == nil {
		t.Error("the old stateless pod answers another host")
	}
	testbed.Must(t, f.volume.Check())
	if bytes, _ := f.volume.pendingData(t, f.victim); bytes == 0 {
		t.Error("the old instance's write is no longer pending, want the packet filter to hold it back")
	}
	states := f.victim.Run(t, "for unit in noded noded-fencing; do ps -o state= -p $(systemctl show -P MainPID $unit); done")
	if states != "T\nT" {
		t.Errorf("the daemons have the process states %q, want both to be still stopped", states)
	}
}

// checkReturn checks that the repaired host cleans up and rejoins without an operator.
func (f *failover) checkReturn(t *testing.T) {
	start := time.Now()
	poll.UntilNoError(t, testbed.Timeout, "the removal of the taint", func() error {
		node, err := f.client.CoreV1().Nodes().Get(t.Context(), f.victim.Name(), metav1.GetOptions{})
		if err == nil && isOutOfService(node) {
			return fmt.Errorf("got the taints %v", node.Spec.Taints)
		}
		return err
	}, poll.Every(500*time.Millisecond))
	t.Logf("measured: %6.1f s  from the repair until the taint is removed", time.Since(start).Seconds())
	if mounts := f.victim.Run(t, "grep fuse.sshfs /proc/mounts || true"); mounts != "" {
		t.Errorf("the node is back in service with the old mounts:\n%s", mounts)
	}
	for node, lease := range bed.AwaitFencingState(t, fencingapi.FencingArmed) {
		if got, want := lease != f.leases[node], node == f.victim.Name(); got != want {
			t.Errorf("%s has a new lease: got %v, want %v", node, got, want)
		}
	}
	live := liveContainers(t, f.victim)
	for app, old := range f.pods {
		exempt := slices.Contains(exemptApps, app)
		if got, want := slices.Contains(live, containerID(old)), exempt && !f.reboots; got != want {
			t.Errorf("the old container of %s still runs: got %v, want %v", old.Name, got, want)
		}
		if exempt && waitForPod(t, f.client, app, f.victim).UID != old.UID {
			t.Errorf("the exempt pod %s was replaced", old.Name)
		}
	}
	f.volume.waitForNoPendingData(t, f.victim)
	f.writers.WaitForProgress(t)
	testbed.Must(t, f.volume.Check())
	f.writers.CheckNoRowLost(t, f.victim)
}
