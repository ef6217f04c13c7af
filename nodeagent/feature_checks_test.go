package nodeagent

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// writeLegacyAllocation writes the allocation file of a pod that an older noded admitted without feature checks.
func (n *rig) writeLegacyAllocation(p *v1.Pod) {
	n.t.Helper()
	dir := n.volumes.PodDir(p.UID)
	b, err := json.Marshal(map[string]any{"generation": p.Generation, "granted": map[string]any{}, "held": map[string]any{}})
	if err == nil {
		err = os.MkdirAll(dir, 0o750)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, allocationFile), b, 0o600)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *rig) hasEvent(what string) bool {
	for {
		select {
		case e := <-n.events.Events:
			if strings.Contains(e, what) {
				return true
			}
		default:
			return false
		}
	}
}

// A new pod with an unsupported setting is rejected. A pod that an older noded admitted keeps running and gets a
// warning.
func TestFeatureCheck_RejectsOrWarns(t *testing.T) {
	strict := v1.SupplementalGroupsPolicyStrict
	for name, c := range map[string]struct {
		sc            v1.PodSecurityContext
		supported     bool
		reason, event string
	}{
		"an unsafe sysctl":            {v1.PodSecurityContext{Sysctls: []v1.Sysctl{{Name: "net.core.somaxconn", Value: "1"}}}, false, "SysctlForbidden", `"net.core.somaxconn" not allowlisted`},
		"strict groups, containerd 1": {v1.PodSecurityContext{SupplementalGroupsPolicy: &strict}, false, "SupplementalGroupsPolicyNotSupported", "SupplementalGroupsPolicy=Strict"},
		"a label of SELinux":          {v1.PodSecurityContext{SELinuxOptions: &v1.SELinuxOptions{Level: "s0:c1"}}, false, "", "NotEnforced This node does not enforce these settings of the pod: seLinuxOptions"},
		"strict groups, containerd 2": {v1.PodSecurityContext{SupplementalGroupsPolicy: &strict}, true, "", ""},
	} {
		for _, upgraded := range []bool{false, true} {
			h := newHost(t)
			h.abilities.Features = &runtimeapi.RuntimeFeatures{SupplementalGroupsPolicy: c.supported}
			n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
			p.Spec.SecurityContext = &c.sc
			want := c.reason
			if upgraded {
				n.writeLegacyAllocation(p)
				want = ""
			}
			n.watch.onPodAddedOrChanged(p)
			if got := n.rejectionReason(p); got != want {
				t.Errorf("%s, upgraded %v: got rejection %q, want %q", name, upgraded, got, want)
			}
			if st := n.goOn(p).Status; want != "" && (st.Phase != v1.PodFailed || st.Reason != want || len(st.ContainerStatuses) > 0) {
				t.Errorf("%s: got status %+v, want Failed with the reason and no container statuses", name, st)
			}
			if c.event != "" && !n.hasEvent(c.event) {
				t.Errorf("%s, upgraded %v: got no matching event, want %q", name, upgraded, c.event)
			}
		}
	}
}

func TestSandbox_WarnsWhenUserNamespacesAreUnsupported(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		h := newHost(t)
		n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
		hostUsers := false
		p.Spec.HostUsers = &hostUsers
		want := "Warning FailedCreatePodSandBox Failed to create pod sandbox: can't set `spec.hostUsers: false`"
		if upgraded {
			n.writeLegacyAllocation(p)
			want = "Warning NotEnforced The pod was admitted before this node's upgrade and keeps running with a setting that is not enforced: can't set `spec.hostUsers: false`"
		}
		n.watch.onPodAddedOrChanged(p)
		n.runUntilEvent(p, want)
	}
}

// An ephemeral container is checked when it is added.
func TestFeatureCheck_RejectsUnsupportedEphemeralContainer(t *testing.T) {
	profile := &v1.AppArmorProfile{Type: v1.AppArmorProfileTypeRuntimeDefault}
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	n.appArmorEnabled = false
	n.rewire()
	n.watch.onPodAddedOrChanged(p)
	p = p.DeepCopy()
	p.Spec.EphemeralContainers = []v1.EphemeralContainer{{EphemeralContainerCommon: v1.EphemeralContainerCommon{Name: "debug", SecurityContext: &v1.SecurityContext{AppArmorProfile: profile}}}}
	w := n.workers.get(p.UID)
	if err := w.checkEphemeralContainer(p, containerOf(p, "a")); err != nil {
		t.Errorf("regular container: got %v, want no error", err)
	}
	if err := w.checkEphemeralContainer(p, containerOf(p, "debug")); err == nil || !strings.Contains(err.Error(), "AppArmor is not enabled on the host") {
		t.Errorf("ephemeral container: got %v, want an AppArmor error", err)
	}
}

// A pod that ran in a user namespace must not start without one after its allocation file is lost.
func TestFeatureCheck_RepeatedAfterStateLoss(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
		p.Spec.HostUsers, p.Status.StartTime = new(false), new(metav1.Now())
		if damaged {
			n.writeLegacyAllocation(p)
			if err := os.Truncate(filepath.Join(n.volumes.PodDir(p.UID), allocationFile), 0); err != nil {
				t.Fatal(err)
			}
		}
		n.watch.onPodAddedOrChanged(p)
		n.runUntilEvent(p, "Warning FailedCreatePodSandBox Failed to create pod sandbox: can't set `spec.hostUsers: false`")
	}
}
