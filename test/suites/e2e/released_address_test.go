//go:build cluster

package e2e

import (
	"fmt"
	"testing"
	"time"
)

// TestNetworkPolicy_ReleasedAddressIsCleared checks an allowed client that cannot start after a power cut, because the
// file that it mounts is gone. Its address is free again, so its status must no longer have it. Otherwise the policy
// would admit whichever pod gets that address next.
func TestNetworkPolicy_ReleasedAddressIsCleared(t *testing.T) {
	enter(t, stageBeforeRestart)
	w := newPolicyFixture(t)
	bed.ExemptNamespace(t, w.ns)
	w.restrictIngress()
	file := "/root/" + w.ns
	in(t, faultHost, "touch "+file)
	manifest(t, w.ns, fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: blocked, labels: {app: prisoner}}
spec:
  nodeName: %s
  terminationGracePeriodSeconds: 0
  volumes: [{name: file, hostPath: {path: %s, type: File}}]
  containers: [{name: main, volumeMounts: [{name: file, mountPath: /file}], %s}]
`, w.web[faultHost-1].Spec.NodeName, file, shellContainer("sleep 100000")))
	blocked := waitReady(t, w.ns, "app=prisoner", 1)
	server := serverAddresses(w.web[0])
	w.waitForReachability("the policy admits the pod", blocked, true, server)
	in(t, faultHost, "rm "+file+" && sync")

	enter(t, stagePowerCut)
	whole(t)
	eventually(t, 2*time.Minute, "the pod that cannot start has no address", func() error {
		address, err := tryKubectl("-n", w.ns, "get", "pod", "blocked", "-o", "jsonpath={.status.podIP}")
		if err == nil && address != "" {
			err = fmt.Errorf("it has %s", address)
		}
		return err
	})
	w.waitForReachability("allowed clients connect", w.allowedClients, true, server)
	w.waitForReachability("other clients are denied", w.deniedClients, false, server)
}
