//go:build cluster

package siteconfig

import (
	"fmt"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const nodeSettingsFile = `nodes:
  settings:
    maxPods: 60
    proxy: {mode: iptables}
  overrides:
  - labels: {size: large}
    settings: {maxPods: 90}
  - labels: {trouble: memory}
    settings: {systemReserved: {memory: 100Gi}}
  - labels: {trouble: cpu}
    settings: {systemReserved: {cpu: 1950m}}
  - labels: {trouble: crash}
    settings: {maxPods: 77}
`

// crashOnTrial makes a host's noded crash whenever it starts with values of the site that it has not served with.
const crashOnTrial = `mkdir -p /run/systemd/system/noded.service.d
echo 'if grep -q \"trial\" /var/lib/noded/site-settings.json; then kill -KILL $MAINPID; fi' >/run/crash-on-trial
printf '[Service]\nExecStartPost=/bin/sh /run/crash-on-trial\n' >/run/systemd/system/noded.service.d/crash.conf
systemctl daemon-reload`

func TestNodeSettings_TakeEffectAndAreTakenBack(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{Name: "siteconfig-nodes", Peers: 1, Workers: 1, Spare: 1, Images: []string{"web"}})
	first, worker, joining := bed.Host(1), bed.Host(2), bed.Host(3)
	maxPods := func(h testbed.Host) string {
		return "kubectl get node " + h.Name() + " -o jsonpath={.status.capacity.pods}"
	}
	const (
		applyFile  = "controld config apply /root/nodes.yaml --yes"
		status     = "controld status 2>&1 || true"
		proxyMode  = "noded status -o json | grep -i proxyMode"
		containers = "kubectl get pod web -o 'jsonpath={.status.containerStatuses[*].containerID} {.status.containerStatuses[*].ready}'"
	)
	bed.Apply(t, "default", fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: %s, containers: [{name: web, image: "tripod.local/web:1", resources: {requests: {cpu: 100m}}}]}}`, worker))
	before := first.Await(t, containers, "true")

	t.Log("a site value and an override by label take effect")
	first.WriteFile(t, "/root/nodes.yaml", nodeSettingsFile)
	first.Run(t, applyFile)
	for _, h := range bed.Nodes() {
		first.AwaitEqual(t, maxPods(h), "60")
		h.Await(t, proxyMode, "iptables")
	}
	bed.Kubectl(t, "label", "node", worker.Name(), "size=large")
	first.AwaitEqual(t, maxPods(worker), "90")
	worker.Run(t, "noded config", "maxPods: 90", "maxPods: the site's override for size=large")

	t.Log("a value that the host cannot provide is refused, and one with which noded crashes is taken back")
	bed.Kubectl(t, "label", "node", worker.Name(), "trouble=memory")
	first.Await(t, status, "node "+worker.Name()+" does not use the site's systemReserved", "100Gi")
	first.ExpectFailure(t, applyFile, worker.Name(), "systemReserved")
	bed.Kubectl(t, "label", "--overwrite", "node", worker.Name(), "trouble=cpu")
	first.Await(t, status, "node "+worker.Name()+" does not use the site's systemReserved", "resource cpu")
	worker.Run(t, crashOnTrial)
	bed.Kubectl(t, "label", "--overwrite", "node", worker.Name(), "trouble=crash")
	first.Await(t, status, "node "+worker.Name()+" does not use the site's maxPods", "did not start")
	first.AwaitEqual(t, maxPods(worker), "90")
	first.AwaitEqual(t, containers, before)
	bed.Kubectl(t, "label", "node", worker.Name(), "trouble-")
	first.Await(t, applyFile)

	t.Log("a joining node starts with the settings, and its own key wins")
	joining.ConfigureNode(t)
	joining.Run(t, `echo 'proxy: {mode: nftables}' >>/etc/noded/noded.yaml`)
	joining.Run(t, "noded join "+first.Run(t, "controld token --role node -o token"))
	first.AwaitEqual(t, maxPods(joining), "60")
	joining.AwaitEqual(t, "systemctl show noded --property NRestarts --value", "0")
	first.Await(t, status, "node "+joining.Name()+" has its own proxy.mode")

	t.Log("the settings survive a reboot without a peer")
	first.Run(t, "systemctl stop controld")
	worker.Kill(t)
	worker.Start(t)
	worker.Await(t, proxyMode, "iptables")
	worker.Run(t, `noded config; if noded status 2>&1 | grep "not yet in effect"; then exit 1; fi`, "maxPods: 90")
	first.Run(t, "systemctl start controld")
	first.AwaitEqual(t, maxPods(worker), "90")
}
