package nodeagent

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/unmet"
)

// runtimeFeaturesTimeout limits a query for the runtime's features, which blocks pod admission.
const runtimeFeaturesTimeout = 5 * time.Second

// featureChecker compares a pod's settings with the features of the host and its runtime.
type featureChecker struct {
	appArmorEnabled bool
	sysctls         unmet.Sysctls
	runtime         *cri.Client
	node            *node.Manager
	events          *eventRecorder
}

// checkPodFeaturesSupported returns a refusal if the pod needs a feature that this node does not support.
func (fc *featureChecker) checkPodFeaturesSupported(p *v1.Pod) *refusal {
	r := unmet.Refuse(p, unmet.Host{AppArmor: fc.appArmorEnabled, Declared: node.DeclaredFeatures(), GroupsPolicy: fc.supportsSupplementalGroupsPolicy, Sysctls: fc.sysctls})
	if r == nil {
		return nil
	}
	return &refusal{r.Reason, r.Message}
}

// supportsSupplementalGroupsPolicy reports whether the runtime supports supplementalGroupsPolicy. If the runtime is unreachable, it
// uses the last value in the Node's status.
func (fc *featureChecker) supportsSupplementalGroupsPolicy() bool {
	ctx, cancel := context.WithTimeout(context.Background(), runtimeFeaturesTimeout)
	defer cancel()
	if st, err := fc.runtime.Status(ctx, false); err == nil {
		return st.GetFeatures().GetSupplementalGroupsPolicy()
	}
	f := fc.node.Node().Status.Features
	return f != nil && f.SupplementalGroupsPolicy != nil && *f.SupplementalGroupsPolicy
}

// warnNotEnforced records an event that lists the settings of an admitted pod that have no effect. refused is set for a
// pod that an older noded admitted and that would be rejected today; such a pod keeps running.
func (fc *featureChecker) warnNotEnforced(p *v1.Pod, refused *refusal) {
	ignored := unmet.IgnoredSettings(p)
	if unmet.HasSELinuxOptions(p) {
		ctx, cancel := context.WithTimeout(context.Background(), runtimeFeaturesTimeout)
		defer cancel()
		if !cri.SELinuxEnabled(ctx, fc.runtime) {
			ignored = append(ignored, "seLinuxOptions, which need SELinux on the host and enable_selinux in containerd's configuration")
		}
	}
	if refused != nil {
		ignored = append(ignored, refused.message)
	}
	if len(ignored) > 0 {
		fc.events.pod(p, v1.EventTypeWarning, "NotEnforced", "This node does not enforce these settings of the pod: "+strings.Join(ignored, "; "))
	}
}

// ignoreErrorIfAdmittedByOlderNoded returns err, which describes an unsupported pod setting. If the pod was admitted by an older
// noded that did not check its settings, it records a warning and returns nil instead.
func (w *worker) ignoreErrorIfAdmittedByOlderNoded(pod *v1.Pod, err error) error {
	if err == nil || w.deps.allocations.judged(pod.UID) {
		return err
	}
	w.recordWarningEvent(pod, "NotEnforced", "The pod was admitted before this node's upgrade and keeps running with a setting that is not enforced: "+err.Error())
	return nil
}

// checkEphemeralContainer repeats the feature check for an ephemeral container, which was added after the pod's
// admission.
func (w *worker) checkEphemeralContainer(pod *v1.Pod, c *v1.Container) error {
	if !slices.ContainsFunc(pod.Spec.EphemeralContainers, func(e v1.EphemeralContainer) bool { return e.Name == c.Name }) {
		return nil
	}
	if r := w.deps.checkFeatures(pod); r != nil {
		return w.ignoreErrorIfAdmittedByOlderNoded(pod, errors.New(r.message))
	}
	return nil
}

func (w *worker) applyRecursiveReadOnlyMounts(ctx context.Context, pod *v1.Pod, c *v1.Container, mounts []*runtimeapi.Mount) error {
	return w.ignoreErrorIfAdmittedByOlderNoded(pod, cri.RecursiveReadOnly(c, mounts, func() (bool, error) {
		handler, err := w.deps.env.runtimeHandler(ctx, pod)
		if err != nil {
			return false, err
		}
		st, err := w.deps.runtime.Status(ctx, false)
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
