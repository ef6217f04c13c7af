//go:build cluster

package automation

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

var bundle = flag.String("bundle", "", "the bundle to install, by default that of make bundle")

var (
	bed *testbed.Testbed
	// The first host is a peer and a node, the second is only a peer, and the worker is only a node.
	first, second, worker testbed.Host
)

// Each step continues with the hosts as the previous one left them.
func TestPlaybook_InstallsAndRepeats(t *testing.T) {
	prerequisite.Programs(t, "ansible-playbook")
	bed = testbed.New(t, testbed.Spec{Name: "automation", WaitLimit: 3 * time.Minute, Bare: 3, WithoutRepository: true})
	first, second, worker = bed.Host(1), bed.Host(2), bed.Host(3)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"Prepare", prepare},
		{"FirstRun", testFirstRun},
		{"SecondRunChangesNothing", testSecondRunChangesNothing},
		{"NoLogHasASecret", testNoLogHasASecret},
		{"RepeatsWithOtherSettings", testRepeatsWithOtherSettings},
		{"SiteProxy", testSiteProxy},
		{"JoinedPeerAssignsAddresses", testJoinedPeerAssignsAddresses},
		{"UnreachableNodes", testUnreachableNodes},
		{"ChangedAddressAndClone", testChangedAddressAndClone},
		{"RemovedPeer", testRemovedPeer},
		{"RevokedTokenAndOverlap", testRevokedTokenAndOverlap},
		{"RestoreOnAnotherHost", testRestoreOnAnotherHost},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

const writeInventory = `cat >"$TRIPOD_STATE/inventory.ini" <<END
[peers]
${FLEET_PREFIX}[1:2]
[nodes]
${FLEET_PREFIX}1
${FLEET_PREFIX}3
[all:vars]
ansible_python_interpreter=/usr/bin/python3
bundle=$(realpath "$1")
vip=$FLEET_NET.10
load_balancer_addresses=$FLEET_NET.100-$FLEET_NET.101
END`

// logDir holds the logs of Ansible and of the hosts, also after a run that has passed.
var logDir = testbed.BuildPath("logs", "automation")

func prepare(t *testing.T) {
	if *bundle == "" {
		*bundle = bed.Bundle(t)
	}
	testbed.Must(t, os.RemoveAll(logDir))
	testbed.Must(t, os.MkdirAll(logDir, 0o755))
	bed.Local(t, `sed -n "$1" docs/install/automation.md >"$TRIPOD_STATE/tripod.yml"`, "/^   ```yaml$/,/^   ```$/{/```/d;s/^   //;p}")
	bed.Local(t, writeInventory, *bundle)
	for _, h := range bed.Hosts() {
		h.Run(t, `mkdir /etc/noded; printf 'force-confold\nforce-unsafe-io\n' >/etc/dpkg/dpkg.cfg.d/test`)
		h.ConfigureNode(t)
	}
	second.Run(t, "hostname "+strings.ToUpper(second.Name()))
}

// runPlaybook returns Ansible's summary, which has one line for each host.
func runPlaybook(t *testing.T, playbook, logName string) string {
	t.Helper()
	return bed.Local(t, `export LC_ALL=C.UTF-8 ANSIBLE_HOME=$TRIPOD_STATE/ansible ANSIBLE_PIPELINING=true
		export ANSIBLE_SSH_ARGS=-q ANSIBLE_SSH_EXECUTABLE=$PWD/test/suites/automation/ssh ANSIBLE_SSH_TRANSFER_METHOD=piped
		ansible-playbook -vvv -i "$TRIPOD_STATE/inventory.ini" "$TRIPOD_STATE/$2" >"$1" 2>&1 || { tail -n 40 "$1"; exit 1; }
		grep ' ok=.* changed=' "$1"`, filepath.Join(logDir, logName), playbook)
}

// readSecret returns a secret that the playbook has generated or fetched.
func readSecret(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(bed.State, "secrets", name))
	testbed.Must(t, err)
	return strings.TrimSpace(string(content))
}

func testFirstRun(t *testing.T) {
	t.Log(runPlaybook(t, "tripod.yml", "first.log"))
	first.Await(t, "controld status")
	for _, node := range []testbed.Host{first, worker} {
		node.Await(t, "test -s /var/lib/noded/pki/serving.pem")
	}
}

// saveInstalledState records what a repeated installation must leave alone, and returns the path of the file.
func saveInstalledState(t *testing.T) string {
	t.Helper()
	var state []byte
	for _, h := range bed.Hosts() {
		state = fmt.Appendln(state, h.Run(t, `systemctl show -p InvocationID controld noded containerd
			find /etc /var/lib/dpkg/status /var/lib/controld/peer.json /var/lib/controld/pki /var/lib/noded/pki -type f -printf "%p %T@\n" 2>/dev/null | sort`))
	}
	state = fmt.Appendln(state, first.Run(t, "kubectl get secrets -A -o name; controld status -o json | grep recoveryPublicKey"))
	path := filepath.Join(t.TempDir(), "state")
	testbed.Must(t, os.WriteFile(path, state, 0o600))
	return path
}

// The second run must succeed although its tokens are no longer valid. Operators have copied the playbook of 0.2.0, so
// that must keep working too. It has one token for all peers, which suffices for one new peer.
func testSecondRunChangesNothing(t *testing.T) {
	first.Run(t, "kubectl -n kube-system delete secrets --field-selector type=bootstrap.kubernetes.io/token")
	before := saveInstalledState(t)
	bed.Local(t, `cp test/suites/automation/testdata/playbook-0.2.0.yml "$TRIPOD_STATE"
		cd "$TRIPOD_STATE/secrets"; cp "peer-id.$1" peer-id; cp "peer.$1" peer`, second.Name())
	for _, playbook := range []string{"tripod.yml", "playbook-0.2.0.yml"} {
		if summary := runPlaybook(t, playbook, "repeated-"+playbook+".log"); strings.Count(summary, " changed=0 ") != len(bed.Hosts()) {
			t.Errorf("%s: got\n%s\nwant no changes on any host", playbook, summary)
		}
	}
	bed.Local(t, `diff "$1" "$2"`, before, saveInstalledState(t))
}

func testNoLogHasASecret(t *testing.T) {
	if !strings.Contains(readSecret(t, "recovery.key"), "AGE-SECRET-KEY") {
		t.Error("the playbook fetched no recovery key")
	}
	for _, h := range bed.Hosts() {
		log := h.Run(t, "journalctl --no-pager; cat /var/lib/controld/audit/* 2>/dev/null || true")
		testbed.Must(t, os.WriteFile(filepath.Join(logDir, h.Name()+".log"), []byte(log), 0o600))
	}
	const findSecrets = `cd "$TRIPOD_STATE/secrets"
		grep -lE -f peer -f node -e 'AGE-SECRET-KEY|PRIVATE KEY|join:[a-z0-9]{6}\.' "$1"/*.log || [ $? = 1 ]`
	if files := bed.Local(t, findSecrets, logDir); files != "" {
		t.Errorf("these logs contain a secret:\n%s", files)
	}
}
