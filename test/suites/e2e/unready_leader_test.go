//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// rejectClusterRoles keeps a starting peer of a hardened cluster from creating a missing built-in role.
const rejectClusterRoles = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: e2e-reject-cluster-roles}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [rbac.authorization.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [clusterroles]}
  validations:
  - expression: "false"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: e2e-reject-cluster-roles}
spec: {policyName: e2e-reject-cluster-roles, validationActions: [Deny]}
`

const showInvocation = "systemctl show -p InvocationID --value controld"

// rejectMissingRole deletes a built-in role, and rejects its creation until removePolicy is called.
func rejectMissingRole(t *testing.T, role string) (removePolicy func()) {
	t.Helper()
	removePolicy = func() {
		kubectl(t, "delete", "--ignore-not-found", "validatingadmissionpolicybinding,validatingadmissionpolicy", "e2e-reject-cluster-roles")
	}
	t.Cleanup(func() {
		removePolicy()
		whole(t)
	})
	apply(t, "default", rejectClusterRoles)
	kubectl(t, "delete", role)
	return removePolicy
}

func TestUnreadyLeader_TransfersTheLeadership(t *testing.T) {
	whole(t)
	const role = "clusterrole/tripod:controller:attachdetach"
	starting := leader(t)%hosts + 1
	removePolicy := rejectMissingRole(t, role)
	in(t, starting, "systemctl stop controld; systemctl start --no-block controld")
	eventually(t, time.Minute, "the peer to wait only for the built-in roles", func() error {
		waiting, err := tryIn(starting, "systemctl show -p StatusText --value controld")
		if err == nil && !strings.HasSuffix(strings.TrimSpace(waiting), "checks fail: poststarthook/tripod-bootstrap-rbac") {
			err = fmt.Errorf("its status is %q", waiting)
		}
		return err
	})
	invocation := in(t, starting, showInvocation)

	moveLeadership(t, starting)
	eventually(t, time.Minute, "another peer to lead and to serve the virtual IP", func() error {
		if s, err := status(starting); err != nil {
			return err
		} else if s.Leader == "" || s.Leader == cluster.Host(starting) {
			return fmt.Errorf("the leader is %q", s.Leader)
		}
		_, err := tryKubectl("get", "--raw", "/readyz", "--request-timeout=2s")
		return err
	})
	if in(t, starting, showInvocation) != invocation {
		t.Error("the unready peer lost the leadership only because it exited")
	}
	const transferLine = "this peer leads but has not become ready"
	if journal := in(t, starting, "journalctl --sync; journalctl -o cat _SYSTEMD_INVOCATION_ID="+strings.TrimSpace(invocation)); !strings.Contains(journal, transferLine) {
		t.Errorf("the journal of the unready peer lacks %q:\n%s", transferLine, journal)
	}

	removePolicy()
	whole(t)
	kubectl(t, "get", role)
}

func TestStartingPeer_OutlastsTheDeadlineOfUpstreamsHook(t *testing.T) {
	whole(t)
	const role = "clusterrole/system:controller:ttl-controller"
	starting := leader(t)%hosts + 1
	removePolicy := rejectMissingRole(t, role)
	in(t, starting, "systemctl stop controld; systemctl start --no-block controld")
	eventually(t, 2*time.Minute, "the peer to repeat the hook", func() error {
		_, err := tryIn(starting, "journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -p InvocationID --value controld) | grep 'stays unready and retries.*rbac/bootstrap-roles'")
		return err
	})
	invocation := in(t, starting, showInvocation)
	removePolicy()
	whole(t)
	kubectl(t, "get", role)
	if in(t, starting, showInvocation) != invocation {
		t.Error("the peer has exited")
	}
}

// moveLeadership makes the peer on a host the Raft leader.
func moveLeadership(t *testing.T, host int) {
	t.Helper()
	endpoint := etcdAt(leader(t))
	members := etcdctl(t, endpoint, "member", "list")
	for member := range strings.Lines(members) {
		if id, rest, _ := strings.Cut(member, ","); strings.Contains(rest, " "+cluster.Host(host)+",") {
			etcdctl(t, endpoint, "move-leader", id)
			return
		}
	}
	t.Fatalf("host %d is not a member:\n%s", host, members)
}
