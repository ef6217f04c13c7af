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

// asUpgraded makes the record that an older noded left of a pod that it runs.
func (n *rig) asUpgraded(p *v1.Pod) {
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

func (n *rig) told(what string) bool {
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

// What this node cannot do is refused with the reason; a pod that an older noded ran,
// which did not look, goes on after the upgrade and is told.
func TestWhatANodeCannotDoIsRefusedOrTold(t *testing.T) {
	strict := v1.SupplementalGroupsPolicyStrict
	for name, c := range map[string]struct {
		sc            v1.PodSecurityContext
		can           bool
		reason, event string
	}{
		"an unsafe sysctl":            {v1.PodSecurityContext{Sysctls: []v1.Sysctl{{Name: "net.core.somaxconn", Value: "1"}}}, false, "SysctlForbidden", `"net.core.somaxconn" not allowlisted`},
		"strict groups, containerd 1": {v1.PodSecurityContext{SupplementalGroupsPolicy: &strict}, false, "SupplementalGroupsPolicyNotSupported", "SupplementalGroupsPolicy=Strict"},
		"a label of SELinux":          {v1.PodSecurityContext{SELinuxOptions: &v1.SELinuxOptions{Level: "s0:c1"}}, false, "", "NotEnforced This node runs the pod without what it asks for: seLinuxOptions"},
		"strict groups, containerd 2": {v1.PodSecurityContext{SupplementalGroupsPolicy: &strict}, true, "", ""},
	} {
		for _, upgraded := range []bool{false, true} {
			h := newHost(t)
			h.abilities.Features = &runtimeapi.RuntimeFeatures{SupplementalGroupsPolicy: c.can}
			n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
			p.Spec.SecurityContext = &c.sc
			want := c.reason
			if upgraded {
				n.asUpgraded(p)
				want = ""
			}
			n.podTold(p)
			if got := n.refused(p); got != want {
				t.Errorf("%s, upgraded %v: refused with %q", name, upgraded, got)
			}
			if st := n.goOn(p).Status; want != "" && (st.Phase != v1.PodFailed || st.Reason != want || len(st.ContainerStatuses) > 0) {
				t.Errorf("%s: kubectl does not show why, but what it waits for: %+v", name, st)
			}
			if c.event != "" && !n.told(c.event) {
				t.Errorf("%s, upgraded %v: no event", name, upgraded)
			}
		}
	}
}

func TestNoSandboxWithoutTheUserNamespaceThatIsAskedFor(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		h := newHost(t)
		n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
		own := false
		p.Spec.HostUsers = &own
		want := "Warning FailedCreatePodSandBox Failed to create pod sandbox: can't set `spec.hostUsers: false`"
		if upgraded {
			n.asUpgraded(p)
			want = "Warning NotEnforced The pod goes on as it was before this node's upgrade, without what it asks for: can't set `spec.hostUsers: false`"
		}
		n.podTold(p)
		n.says(p, want)
	}
}

// An ephemeral container is looked at when it comes.
func TestAnEphemeralContainerIsRefusedWhatTheNodeLacks(t *testing.T) {
	profile := &v1.AppArmorProfile{Type: v1.AppArmorProfileTypeRuntimeDefault}
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	n.apparmor = false
	n.podTold(p)
	p = p.DeepCopy()
	p.Spec.EphemeralContainers = []v1.EphemeralContainer{{EphemeralContainerCommon: v1.EphemeralContainerCommon{Name: "debug", SecurityContext: &v1.SecurityContext{AppArmorProfile: profile}}}}
	w := n.workers[p.UID]
	if err := w.added(p, containerOf(p, "a")); err != nil {
		t.Errorf("the pod's own container: %v", err)
	}
	if err := w.added(p, containerOf(p, "debug")); err == nil || !strings.Contains(err.Error(), "AppArmor is not enabled on the host") {
		t.Errorf("the ephemeral one: %v", err)
	}
}

// A pod that ran with a user namespace does not start without one where the records of that are lost.
func TestAHostThatIsInstalledAnewJudgesItsPodsAnew(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
		p.Spec.HostUsers, p.Status.StartTime = new(false), new(metav1.Now())
		if damaged {
			n.asUpgraded(p)
			if err := os.Truncate(filepath.Join(n.volumes.PodDir(p.UID), allocationFile), 0); err != nil {
				t.Fatal(err)
			}
		}
		n.podTold(p)
		n.says(p, "Warning FailedCreatePodSandBox Failed to create pod sandbox: can't set `spec.hostUsers: false`")
	}
}
