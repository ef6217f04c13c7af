//go:build cluster

package poweroff

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/cluster"
	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/internal/bmcsim"
)

const (
	namespace = "default"
	worker    = 4
)

var allHosts = []int{1, 2, 3, worker}

// site has three peers and one worker. Its pods report their events to a server on the switch.
type site struct {
	cluster.Cluster
	kube        kubernetes.Interface
	eventServer string
	podUIDs     map[string]types.UID

	mu     sync.Mutex
	events []string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, check func() error) {
	t.Helper()
	poll.UntilNoError(t, 4*time.Minute, what, check, poll.Every(time.Second))
}

func newSite(t *testing.T) *site {
	s := &site{podUIDs: map[string]types.UID{}, Cluster: cluster.Cluster{
		Fleet: fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}, State: os.Getenv("TRIPOD_STATE"),
	}}
	config, err := s.RESTConfig(s.Addr(1))
	must(t, err)
	// With HTTP/1.1, a timeout closes a connection to a host that has powered off.
	config.Timeout, config.NextProtos = 10*time.Second, []string{"http/1.1"}
	s.kube, err = kubernetes.NewForConfig(config)
	must(t, err)
	listener, err := s.Listen()
	must(t, err)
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

func (s *site) sh(t *testing.T, host int, script string) string {
	t.Helper()
	out, err := s.Sh(t.Context(), host, script)
	must(t, err)
	return out
}

func (s *site) apply(t *testing.T, object any) {
	t.Helper()
	manifest, err := json.Marshal(object)
	must(t, err)
	_, err = s.Apply(metav1.NamespaceSystem, string(manifest))
	must(t, err)
}

func (s *site) isOn(host int) bool {
	_, err := s.Do(context.Background(), "pid", strconv.Itoa(host))
	return err == nil
}

// startBMCs gives every host a BMC until the end of the test.
func (s *site) startBMCs(t *testing.T) {
	s.apply(t, bmcsim.Secret())
	for _, host := range allHosts {
		node, err := s.kube.CoreV1().Nodes().Get(t.Context(), s.Host(host), metav1.GetOptions{})
		must(t, err)
		unexpected := func() { t.Errorf("host %d was switched off by its BMC, want it to power itself off", host) }
		chassis := bmcsim.Host{
			UUID: node.Status.NodeInfo.SystemUUID, IsOn: func() bool { return s.isOn(host) }, PowerOff: unexpected, Shutdown: unexpected,
			PowerOn: func() {
				if err := s.Start(context.Background(), host); err != nil {
					t.Error(err)
				}
			},
		}
		spec := bmcsim.StartRedfish(t, s.Gateway()+":0", chassis, bmcsim.AllQuirks).Spec()
		s.apply(t, map[string]any{"apiVersion": "tripod.dev/v1", "kind": "Machine", "metadata": map[string]string{"name": s.Host(host)}, "spec": spec})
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
	_, err := s.Apply(namespace, fmt.Sprintf(podManifest, name, s.Host(host), s.eventServer, stopSeconds, moreSpec))
	must(t, err)
	pod, err := s.kube.CoreV1().Pods(namespace).Get(t.Context(), name, metav1.GetOptions{})
	must(t, err)
	s.podUIDs[name] = pod.UID
	t.Cleanup(func() {
		delete(s.podUIDs, name)
		if _, err := s.Kubectl("delete", "pod", name, "--grace-period=1", "--wait=false", "--request-timeout=5s"); err != nil {
			t.Error(err)
		}
	})
}

// awaitInService waits until the pause has ended, and the original pods have containers that run.
func (s *site) awaitInService(t *testing.T) {
	t.Helper()
	await(t, "the site is in service", func() error {
		if _, err := s.Script(1, "controld status"); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(s.podUIDs)) {
			if _, err := s.Kubectl("exec", name, "--", "true"); err != nil {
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
		must(t, err)
		if pod.UID != uid || pod.DeletionTimestamp != nil || pod.Status.Phase != corev1.PodRunning {
			t.Errorf("pod %s: got UID %s, deletion at %v and phase %s, want the running pod %s", name, pod.UID, pod.DeletionTimestamp, pod.Status.Phase, uid)
		}
	}
}

// awaitOff fails unless all hosts have powered themselves off by the deadline.
func (s *site) awaitOff(t *testing.T, deadline time.Time) {
	t.Helper()
	for _, host := range allHosts {
		poll.Until(t, max(time.Until(deadline), time.Second), s.Host(host)+" is off", func() bool { return !s.isOn(host) }, poll.Every(time.Second))
	}
	t.Logf("all hosts were off %v before the deadline", time.Until(deadline).Round(time.Second))
	for _, host := range allHosts {
		must(t, s.Kill(t.Context(), host)) // This removes the host's network.
	}
}
