package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/unmet"
)

// abilitiesTimeout bounds the question of what the runtime can: a pod waits for it.
const abilitiesTimeout = 5 * time.Second

// refuse returns why a pod that is new here cannot have what it asks for.
func (a *Agent) refuse(p *v1.Pod) *refusal {
	r := unmet.Refuse(p, unmet.Host{AppArmor: a.apparmor, Declared: node.DeclaredFeatures(), GroupsPolicy: a.groupsPolicy, Sysctls: a.sysctls})
	if r == nil {
		return nil
	}
	return &refusal{r.Reason, r.Message}
}

// groupsPolicy says whether the runtime knows supplementalGroupsPolicy. While it does
// not answer, what it said last counts.
func (a *Agent) groupsPolicy() bool {
	ctx, cancel := context.WithTimeout(context.Background(), abilitiesTimeout)
	defer cancel()
	if st, err := a.runtime.Status(ctx, false); err == nil {
		return st.GetFeatures().GetSupplementalGroupsPolicy()
	}
	f := a.node.Node().Status.Features
	return f != nil && f.SupplementalGroupsPolicy != nil && *f.SupplementalGroupsPolicy
}

// tellUnmet tells, of a pod that is admitted, what it has to do without. One that an
// older noded admitted is not failed for what it would be refused for now.
func (a *Agent) tellUnmet(p *v1.Pod, refused *refusal) {
	without := unmet.Told(p)
	if unmet.Labelled(p) {
		ctx, cancel := context.WithTimeout(context.Background(), abilitiesTimeout)
		defer cancel()
		if !cri.Labels(ctx, a.runtime) {
			without = append(without, "seLinuxOptions, which need SELinux on the host and enable_selinux in containerd's configuration")
		}
	}
	if refused != nil {
		without = append(without, refused.message)
	}
	if len(without) > 0 {
		a.event(p, v1.EventTypeWarning, "NotEnforced", "This node runs the pod without what it asks for: "+strings.Join(without, "; "))
	}
}

// insist returns err, which says what the pod asks for and does not get, unless an
// older noded, which did not look, ran the pod: that goes on, and it is told.
func (w *worker) insist(pod *v1.Pod, err error) error {
	if err == nil || w.a.allocations.judged(pod.UID) {
		return err
	}
	w.warn(pod, "NotEnforced", "The pod goes on as it was before this node's upgrade, without what it asks for: "+err.Error())
	return nil
}

// added returns what an ephemeral container asks for in vain: it came after the pod was
// admitted.
func (w *worker) added(pod *v1.Pod, c *v1.Container) error {
	if !slices.ContainsFunc(pod.Spec.EphemeralContainers, func(e v1.EphemeralContainer) bool { return e.Name == c.Name }) {
		return nil
	}
	if r := w.a.refuse(pod); r != nil {
		return w.insist(pod, errors.New(r.message))
	}
	return nil
}

func (w *worker) recursiveReadOnly(ctx context.Context, pod *v1.Pod, c *v1.Container, mounts []*runtimeapi.Mount) error {
	return w.insist(pod, cri.RecursiveReadOnly(c, mounts, func() (bool, error) {
		handler, err := w.a.runtimeHandler(ctx, pod)
		if err != nil {
			return false, err
		}
		st, err := w.a.runtime.Status(ctx, false)
		if err != nil {
			return false, err
		}
		for _, h := range st.GetRuntimeHandlers() {
			if h.Name == handler {
				return h.GetFeatures().GetRecursiveReadOnlyMounts(), nil
			}
		}
		return false, nil
	}))
}

// OtherDriver says what to do if the runtime makes control groups in another way than the agent; "" if it does not.
func (a *Agent) OtherDriver(ctx context.Context) string {
	theirs, ours := cri.CgroupDriver(ctx, a.runtime), a.CgroupDriver()
	if theirs == "" || theirs == string(ours) {
		return ""
	}
	return fmt.Sprintf("containerd's cgroup driver is %s and noded's is %s, so containers do not start, or escape the limits of their pod: "+
		"set SystemdCgroup = %v in containerd's configuration, or cgroupDriver: %[1]s in noded.yaml", theirs, ours, ours == cgroups.Systemd)
}
