package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	rootCAName       = "kube-root-ca.crt"
	checkControllers = "check the controllers with `controld status`, and run the command again"
)

// awaitController polls for up to RetryFor, also through temporary errors.
func (c *Cluster) awaitController(ctx context.Context, isDone func(context.Context) (bool, error)) error {
	return delay.PollFor(ctx, 100*time.Millisecond, c.RetryFor, func(context.Context) (bool, error) {
		done, err := isDone(ctx)
		if isTemporary(err) {
			return false, nil
		}
		return done, err
	})
}

// awaitRootCA lets the controller of a new namespace publish the ConfigMap that pods mount, before a quota can keep it out.
func (c *Cluster) awaitRootCA(ctx context.Context, plan *Plan) error {
	limitsConfigMaps := func(s *Step) bool {
		return field(s.saved, "spec", "hard", "configmaps") != nil || field(s.saved, "spec", "hard", "count/configmaps") != nil
	}
	if plan.planner == nil || !slices.ContainsFunc(plan.creations(kindQuota), limitsConfigMaps) {
		return nil
	}
	hadRootCA := slices.ContainsFunc(plan.planner.saved.ofKind(kindConfigMap), func(o *object) bool { return o.GetName() == rootCAName })
	if !hadRootCA || len(plan.planner.live.ofKind(kindQuota)) > 0 { // An existing quota may prevent the ConfigMap from being created.
		return nil
	}
	err := c.awaitController(ctx, func(ctx context.Context) (bool, error) {
		list, err := c.core("configmaps", plan.Namespace).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + rootCAName})
		if err != nil {
			return false, err
		}
		return len(list.Items) > 0, nil
	})
	if err != nil {
		return fmt.Errorf("the namespace has not got its ConfigMap %s: %w: %s", rootCAName, err, checkControllers)
	}
	return nil
}

// awaitQuotas waits until the restored quotas are in effect. Admission enforces only the limits in a quota's status.
func (c *Cluster) awaitQuotas(ctx context.Context, plan *Plan) error {
	for _, saved := range plan.written() {
		if refOf(saved).Kind != kindQuota {
			continue
		}
		err := c.awaitController(ctx, func(ctx context.Context) (bool, error) {
			live, err := c.lookUp(ctx, saved)
			if err != nil {
				return false, err
			}
			if live == nil {
				return false, errChangedMeanwhile
			}
			quota, err := asQuota(live)
			if err != nil {
				return false, err
			}
			return equality.Semantic.DeepEqual(quota.Spec.Hard, quota.Status.Hard), nil
		})
		if err != nil {
			return fmt.Errorf("%q has not taken effect: %w: %s", refOf(saved), err, checkControllers)
		}
	}
	return nil
}

// measuredKinds are created for workloads, and use amounts of a quota. Any other such object counts as one, so it skips only
// a quota that is full.
var measuredKinds = []string{kindPod, kindClaim, kindResourceClaim}

// awaitQuotaUsage waits until the controller has counted the objects that have skipped the quotas. Workloads would otherwise
// get their room too.
func (c *Cluster) awaitQuotaUsage(ctx context.Context, plan *Plan) error {
	namespaces := sets.New[string]()
	for _, s := range plan.Steps {
		if s.skipsQuotas && slices.Contains(measuredKinds, s.Kind) {
			namespaces.Insert(s.saved.GetNamespace())
		}
	}
	for _, namespace := range sets.List(namespaces) {
		if err := c.awaitController(ctx, func(ctx context.Context) (bool, error) { return c.isUsageCounted(ctx, namespace) }); err != nil {
			return fmt.Errorf("the quotas of namespace %s have not counted the restored objects: %w: %s", namespace, err, checkControllers)
		}
	}
	return nil
}

func (c *Cluster) isUsageCounted(ctx context.Context, namespace string) (bool, error) {
	var counted []*object
	for _, kind := range measuredKinds {
		client, err := c.resource(schema.ParseGroupKind(kind).WithVersion("v1"), namespace)
		if meta.IsNoMatchError(err) {
			continue
		}
		if err != nil {
			return false, err
		}
		err = forEachObject(ctx, client, func(o *object) error {
			counted = append(counted, o)
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	isCounted := true
	err := forEachObject(ctx, c.core("resourcequotas", namespace), func(o *object) error {
		quota, err := asQuota(o)
		if err != nil {
			return err
		}
		usage, err := c.totalUsage(quota, counted)
		if err != nil {
			return err
		}
		isCounted = isCounted && !showsMissingRoom(quota, usage)
		return nil
	})
	return isCounted, err
}

// showsMissingRoom reports whether the status of a quota has room that the real usage has taken.
func showsMissingRoom(quota *corev1.ResourceQuota, usage corev1.ResourceList) bool {
	for name, hard := range quota.Status.Hard {
		if shown := quota.Status.Used[name]; shown.Cmp(hard) < 0 && shown.Cmp(usage[name]) < 0 {
			return true
		}
	}
	return false
}
