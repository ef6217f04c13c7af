//go:build cluster

package e2e

import (
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// A stage is a period of the suite in which several tests run in parallel. The stages follow each other in the order of
// the constants. A stage begins when every test has ended or waits for that stage or a later one, and it may begin with
// a fault that all its tests share. A stage that no selected test enters is left out, so each test also runs alone.
//
// Tests that enter no stage have the whole cluster to themselves. Go runs them first, one after the other.
type stage int

const (
	// stageSteady is for tests that disturb no host. The spare host may be a fourth, tainted node.
	stageSteady stage = iota
	// stageBeforeOutage is for the last steps before the control plane stops.
	stageBeforeOutage
	// stageNoQuorum begins by stopping every peer except the one on host 1.
	stageNoQuorum
	// stageNoPeers begins by stopping every peer.
	stageNoPeers
	// stageAfterOutage begins by starting the peers.
	stageAfterOutage
	// stageOneHost is for tests that disturb the daemons of one host, which they take with reserveHost.
	stageOneHost
	// stageBeforeRestart is for tests that set up what has to survive a restart of noded and a power cut on faultHost.
	stageBeforeRestart
	// stageNodedRestart begins by restarting noded on faultHost.
	stageNodedRestart
	// stageBeforePowerCut is for the one test whose calls must still be in progress at the power cut.
	stageBeforePowerCut
	// stagePowerCut begins by cutting the power of faultHost and booting it again. Its services may not be up yet.
	stagePowerCut
	// stageAfterPowerCut is for the step of one test that disturbs faultHost again.
	stageAfterPowerCut
	// stageExpandedPodNetwork is for the test that expands the pod network permanently.
	stageExpandedPodNetwork
	// stageLast is for the test that adds an IP family permanently.
	stageLast
)

// faultHost is the host of the shared restart of noded and of the shared power cut.
const faultHost = 2

// stages has the name of each stage, and what is done once when it begins.
var stages = map[stage]struct {
	name  string
	begin func(t *testing.T)
}{
	stageSteady: {"steady", func(t *testing.T) {
		whole(t)
		// Some serial tests leave thousands of objects, and deleting them keeps the peers busy.
		c := client(t, "")
		eventually(t, 5*time.Minute, "the namespaces of earlier tests are deleted", func() error {
			list, err := c.CoreV1().Namespaces().List(t.Context(), metav1.ListOptions{FieldSelector: "status.phase=Terminating"})
			if err == nil && len(list.Items) > 0 {
				err = fmt.Errorf("%s is still terminating", list.Items[0].Name)
			}
			return err
		})
	}},
	stageBeforeOutage: {"before the outage", func(*testing.T) {}},
	stageNoQuorum: {"no quorum", func(t *testing.T) {
		runOnHosts(t, "systemctl stop controld", 2, 3)
	}},
	stageNoPeers: {"no peers", func(t *testing.T) {
		runOnHosts(t, "systemctl stop controld", 1, 2, 3)
	}},
	stageAfterOutage: {"after the outage", func(t *testing.T) {
		runOnHosts(t, "systemctl start controld", 1, 2, 3)
		eventually(t, 4*time.Minute, "every peer serves", checkPeersReady)
	}},
	stageOneHost:        {"one host each", func(t *testing.T) { whole(t) }},
	stageBeforeRestart:  {"before the restart of noded", func(t *testing.T) { whole(t) }},
	stageNodedRestart:   {"restart of noded", func(t *testing.T) { in(t, faultHost, "systemctl restart noded") }},
	stageBeforePowerCut: {"before the power cut", func(*testing.T) {}},
	stagePowerCut: {"power cut", func(t *testing.T) {
		bed.Host(faultHost).Kill(t)
		bed.Host(faultHost).Start(t)
	}},
	stageAfterPowerCut:      {"after the power cut", func(t *testing.T) { whole(t) }},
	stageExpandedPodNetwork: {"expanded pod network", func(t *testing.T) { whole(t) }},
	stageLast:               {"last", func(t *testing.T) { whole(t) }},
}

// checkPeersReady returns an error unless every peer is ready and the API answers on the virtual IP.
func checkPeersReady() error {
	for i := 1; i <= hosts; i++ {
		s, err := status(i)
		if err != nil {
			return err
		}
		if !s.Ready {
			return fmt.Errorf("host %d waits for %s", i, s.Waiting)
		}
	}
	_, err := tryKubectl("get", "--raw", "/readyz")
	return err
}

// stageTracker knows the stage of each test, and holds a test back until its stage begins.
type stageTracker struct {
	mu          sync.Mutex
	changed     *sync.Cond
	stageByTest map[string]stage // by the name of the top-level test
	starts      map[stage]*stageStart
}

type stageStart struct {
	once sync.Once
	ok   bool
}

var tracker = newStageTracker()

func newStageTracker() *stageTracker {
	s := &stageTracker{stageByTest: map[string]stage{}, starts: map[stage]*stageStart{}}
	s.changed = sync.NewCond(&s.mu)
	return s
}

// advance moves a test forward to a stage, and reports whether the test is new.
func (s *stageTracker) advance(test string, to stage) (isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	from, known := s.stageByTest[test]
	s.stageByTest[test] = max(from, to)
	s.changed.Broadcast()
	return !known
}

func (s *stageTracker) remove(test string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.stageByTest, test)
	if len(s.stageByTest) == 0 {
		clear(s.starts) // With -count, the next round starts every stage again.
	}
	s.changed.Broadcast()
}

// waitForStage blocks until no test is in an earlier stage.
func (s *stageTracker) waitForStage(want stage) *stageStart {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.hasTestInEarlierStage(want) {
		s.changed.Wait()
	}
	if s.starts[want] == nil {
		s.starts[want] = &stageStart{}
	}
	return s.starts[want]
}

func (s *stageTracker) hasTestInEarlierStage(want stage) bool {
	for _, at := range s.stageByTest {
		if at < want {
			return true
		}
	}
	return false
}

// enter waits until a stage has begun. A top-level test makes the first call before it touches the cluster, and
// becomes parallel by it. The time that go test reports includes the waiting, so the log shows when each stage began.
func enter(t *testing.T, s stage) {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	releaseConcurrencySlot(test)
	if tracker.advance(test, s) {
		t.Cleanup(func() { releaseConcurrencySlot(test); tracker.remove(test) }) // It runs after the test's other cleanups.
		t.Parallel()
	}
	start := tracker.waitForStage(s)
	start.once.Do(func() {
		t.Logf("%s: stage %q begins", time.Now().Format(time.TimeOnly), stages[s].name)
		stages[s].begin(t)
		start.ok = true
	})
	if !start.ok {
		t.Fatalf("stage %q did not begin: see the test that started it", stages[s].name)
	}
	if s == stageSteady || s == stageBeforeRestart {
		acquireConcurrencySlot(t, test)
	}
}

// enterOutageStage enters a stage in which peers are stopped. The test does not end before they are back, even if it fails.
func enterOutageStage(t *testing.T, s stage) {
	t.Helper()
	t.Cleanup(func() { enter(t, stageAfterOutage) })
	enter(t, s)
}

// concurrencySlots limits how many tests run at a time in the stages that create many pods. All hosts share this machine's CPUs,
// and starved peers lose their leader.
var concurrencySlots = make(chan struct{}, 3)

// slotReleaseByTest has a function that frees the slot, by the name of the top-level test that holds it.
var slotReleaseByTest sync.Map

func acquireConcurrencySlot(t *testing.T, test string) {
	concurrencySlots <- struct{}{}
	began := time.Now()
	slotReleaseByTest.Store(test, func() {
		t.Logf("ran for %v", time.Since(began).Round(time.Second))
		<-concurrencySlots
	})
}

func releaseConcurrencySlot(test string) {
	if free, ok := slotReleaseByTest.LoadAndDelete(test); ok {
		free.(func())()
	}
}

// parallel runs a test that disturbs no host in stageSteady.
func parallel(t *testing.T) {
	t.Helper()
	enter(t, stageSteady)
}

var hostLocks [spare + 1]sync.Mutex

// reserveHost enters stageOneHost and waits until no other test disturbs host i. The host is reserved until the test
// ends or calls release, which it must do before it enters a later stage.
func reserveHost(t *testing.T, i int) (release func()) {
	t.Helper()
	enter(t, stageOneHost)
	hostLocks[i].Lock()
	began := time.Now()
	release = sync.OnceFunc(func() {
		t.Logf("had host %d for %v", i, time.Since(began).Round(time.Second))
		hostLocks[i].Unlock()
	})
	t.Cleanup(release)
	return release
}

// liftParallelLimit overrides -parallel. Go counts a test that waits for a stage as running, so with a limit the
// tests of an earlier stage might never start.
func liftParallelLimit() error {
	flag.Parse()
	return flag.Set("test.parallel", "1000")
}

// runOnHosts runs a shell script on several hosts at the same time.
func runOnHosts(t *testing.T, script string, on ...int) {
	t.Helper()
	var selected []testbed.Host
	for _, i := range on {
		selected = append(selected, bed.Host(i))
	}
	testbed.Must(t, testbed.InParallel(selected, func(h testbed.Host) error {
		_, err := h.Try(script)
		return err
	}))
}
