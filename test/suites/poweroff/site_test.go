//go:build cluster

package poweroff

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	namespace = "default"
	worker    = 4
)

// site has three peers and one worker. Its pods report their events to a server on the switch.
type site struct {
	*testbed.Testbed
	kube        kubernetes.Interface
	eventServer string
	podUIDs     map[string]types.UID

	mu     sync.Mutex
	events []string
}

func newSite(t *testing.T) *site {
	s := &site{podUIDs: map[string]types.UID{}, Testbed: testbed.New(t, testbed.Spec{Name: "poweroff", Peers: 3, Workers: 1, Images: []string{"web", "client"}})}
	config, err := s.Cluster().RESTConfig(s.Host(1).Addr())
	testbed.Must(t, err)
	// With HTTP/1.1, a timeout closes a connection to a host that has powered off.
	config.Timeout, config.NextProtos = 10*time.Second, []string{"http/1.1"}
	s.kube, err = kubernetes.NewForConfig(config)
	testbed.Must(t, err)
	listener, err := s.Cluster().Listen()
	testbed.Must(t, err)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.events = append(s.events, strings.TrimPrefix(r.URL.Path, "/"))
	})}
	go server.Serve(listener)
	t.Cleanup(func() { _ = server.Close() })
	s.eventServer = listener.Addr().String()
	return s
}

func (s *site) takeEvents() (events []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	events, s.events = s.events, nil
	return events
}

func (s *site) awaitEvent(t *testing.T, event string) {
	t.Helper()
	poll.Until(t, time.Minute, event, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return slices.Contains(s.events, event)
	})
}

// startBMCs gives every host a BMC until the end of the test.
func (s *site) startBMCs(t *testing.T) {
	for _, host := range s.Hosts() {
		unexpected := func() { t.Errorf("%s was switched off by its BMC, want it to power itself off", host) }
		chassis := host.Chassis(t)
		chassis.PowerOff, chassis.Shutdown = unexpected, unexpected
		host.ApplyMachine(t, host.StartRedfish(t, chassis))
	}
}

// podManifest describes a pod without a controller, which an unreachable node would lose after one second.
const podManifest = `apiVersion: v1
kind: Pod
metadata: {name: %[1]s}
spec:
  nodeSelector: {kubernetes.io/hostname: %[2]s}
  terminationGracePeriodSeconds: 3600
  tolerations:
  - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 1}
  - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 1}
  containers:
  - name: main
    image: tripod.local/client:1
    command:
    - sh
    - -c
    - |
      report() { curl -s --max-time 5 http://%[3]s/%[1]s/$1; }
      trap 'report stopping; sleep %[4]d; report stopped; exit' TERM
      sleep 86400 & wait
  %[5]s
`

const databaseVolume = `volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 320Mi}}}`

// createPod creates a pod that needs stopSeconds to stop. moreSpec continues its manifest.
func (s *site) createPod(t *testing.T, name string, host, stopSeconds int, moreSpec string) {
	t.Helper()
	s.Apply(t, namespace, fmt.Sprintf(podManifest, name, s.Host(host).Name(), s.eventServer, stopSeconds, moreSpec))
	pod, err := s.kube.CoreV1().Pods(namespace).Get(t.Context(), name, metav1.GetOptions{})
	testbed.Must(t, err)
	s.podUIDs[name] = pod.UID
	t.Cleanup(func() {
		delete(s.podUIDs, name)
		if _, err := s.TryKubectl("delete", "pod", name, "--grace-period=1", "--wait=false", "--request-timeout=5s"); err != nil {
			t.Error(err)
		}
	})
}

// awaitInService waits until the pause has ended, and the original pods have containers that run.
func (s *site) awaitInService(t *testing.T) {
	t.Helper()
	testbed.Await(t, "the site is in service", func() error {
		if _, err := s.Host(1).Try("controld status"); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(s.podUIDs)) {
			if _, err := s.TryKubectl("exec", name, "--", "true"); err != nil {
				return err
			}
		}
		return nil
	})
	s.checkNothingMoved(t)
}

func (s *site) checkNothingMoved(t *testing.T) {
	t.Helper()
	for name, uid := range s.podUIDs {
		pod, err := s.kube.CoreV1().Pods(namespace).Get(t.Context(), name, metav1.GetOptions{})
		testbed.Must(t, err)
		if pod.UID != uid || pod.DeletionTimestamp != nil || pod.Status.Phase != corev1.PodRunning {
			t.Errorf("pod %s: got UID %s, deletion at %v and phase %s, want the running pod %s", name, pod.UID, pod.DeletionTimestamp, pod.Status.Phase, uid)
		}
	}
}

// awaitOff fails unless all hosts have powered themselves off by the deadline.
func (s *site) awaitOff(t *testing.T, deadline time.Time) {
	t.Helper()
	for _, host := range s.Hosts() {
		poll.Until(t, max(time.Until(deadline), time.Second), host.Name()+" is off", func() bool { return !host.IsOn() }, poll.Every(time.Second))
	}
	t.Logf("all hosts were off %v before the deadline", time.Until(deadline).Round(time.Second))
	for _, host := range s.Hosts() {
		host.Kill(t) // This removes the host's network.
	}
}
