//go:build cluster

package console

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/test/harness/browser"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// site has three peers and a worker in two racks. The team shop has ann as a member, and the team billing does not.
type site struct {
	*testbed.Testbed
	session browser.Browser
	// leader is the host that led at the start. Both kubeconfigs name it as their server.
	leader, worker testbed.Host
	// admin and member are the addresses that the two consoles have printed.
	admin, member string
}

// withVolume has a Deployment and its PVC. Its arguments are the name of each, and the node.
const withVolume = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[2]s}
spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 128Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      nodeSelector: {kubernetes.io/hostname: %[3]s}
      containers: [{name: web, image: "tripod.local/web:1", volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: %[2]s}}]
`

func newSite(t *testing.T) site {
	bed := testbed.New(t, testbed.Spec{Name: "console", Peers: 3, Workers: 1, Images: []string{"web"}})
	s := site{Testbed: bed, worker: bed.Host(4)}
	for _, h := range bed.Nodes() {
		bed.Kubectl(t, "label", "--overwrite", "node", h.Name(), fmt.Sprint("topology.tripod.dev/rack=rack-", (h.Number+1)/2))
	}
	operator := bed.Host(1)
	operator.Run(t, `kubectl create namespace shop; kubectl create namespace billing
		kubectl -n shop create rolebinding team --clusterrole edit --group shop
		kubectl -n billing create rolebinding team --clusterrole edit --group billing
		controld kubeconfig --user ann --group shop -o /root/ann.yaml`)
	bed.Apply(t, "shop", fmt.Sprintf(withVolume, "web", "uploads", s.worker.Name()))
	bed.Apply(t, "shop", fmt.Sprintf(withVolume, "retired", "old-catalog", s.worker.Name()))
	bed.Apply(t, "billing", fmt.Sprintf(withVolume, "invoices", "ledger", s.worker.Name()))
	operator.Run(t, `kubectl -n shop create deployment cart --image tripod.local/web:1 --replicas 2
		for namespace in shop billing; do kubectl -n $namespace wait --for condition=Available deployment --all --timeout 3m; done
		kubectl -n shop delete deployment/retired pvc/old-catalog --timeout 2m`)

	s.leader = bed.Leader(t)
	administrator, err := os.ReadFile(bed.Kubeconfig())
	testbed.Must(t, err)
	s.admin = s.startConsole(t, administrator)
	s.member = s.startConsole(t, []byte(operator.Run(t, "cat /root/ann.yaml")))

	screenshots := testbed.BuildPath("screenshots", "console")
	testbed.Must(t, os.RemoveAll(screenshots))
	s.session = browser.Start(t, browser.Options{Command: s.onSwitch, Dial: bed.Fleet.Dial, Screenshots: screenshots})
	return s
}

// onSwitch prepares a program in the network namespace that reaches the hosts, and whose loopback is the workstation's.
func (s site) onSwitch(args ...string) *exec.Cmd {
	return s.Fleet.Command(context.Background(), append([]string{"run"}, args...)...)
}

// startConsole points a kubeconfig at the leader, runs the console until the test ends, and returns its address.
func (s site) startConsole(t *testing.T, kubeconfig []byte) string {
	t.Helper()
	config, err := clientcmd.Load(kubeconfig)
	testbed.Must(t, err)
	for _, cluster := range config.Clusters {
		cluster.Server = "https://" + s.leader.Addr() + ":6443"
	}
	path := filepath.Join(t.TempDir(), "kubeconfig")
	testbed.Must(t, clientcmd.WriteToFile(*config, path))

	command := s.onSwitch("kubectl", "tripod", "console", "--kubeconfig", path, "--port", "0")
	// The console dies with this thread, which Fleet.Dial must therefore not take.
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var messages strings.Builder
	command.Stderr = &messages
	output, err := command.StdoutPipe()
	testbed.Must(t, err)
	testbed.Must(t, command.Start())
	t.Cleanup(func() {
		_ = command.Process.Signal(os.Interrupt) // Wait reports if it has ended early.
		if err := command.Wait(); err != nil {
			t.Errorf("kubectl tripod console: %v\n%s", err, &messages)
		}
	})
	address, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		t.Fatalf("kubectl tripod console printed no address: %v", err)
	}
	return strings.TrimSpace(address)
}
