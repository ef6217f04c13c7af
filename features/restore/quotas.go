package restore

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
)

// A quotaLedger follows the usage of a ResourceQuota through the steps of a plan.
type quotaLedger struct {
	ref   Ref
	quota *corev1.ResourceQuota
	// isRestored is set for a quota that the restore returns to its saved limits.
	isRestored bool
	used       corev1.ResourceList
	// exceeded has the limits of such a quota that the saved objects exceed.
	exceeded sets.Set[corev1.ResourceName]
}

// planQuotas lets the saved objects exceed the restored quotas, and leaves out those for which another quota has no room.
func (c *Cluster) planQuotas(plan *Plan, admitted map[*Step]*object) error {
	ledgers, err := c.openLedgers(plan.planner)
	if err != nil || len(ledgers) == 0 {
		return err
	}
	for _, s := range plan.Steps {
		if !s.writes() || s.Kind == kindNamespace {
			continue
		}
		if err := c.chargeQuotas(ledgers, s, admitted[s]); err != nil {
			return err
		}
	}
	for _, l := range ledgers {
		for _, name := range sets.List(l.exceeded) {
			hard := l.quota.Spec.Hard[name]
			plan.stepForMessage(l.ref).warn("the restored objects exceed its limit of %s for %s, so new ones are rejected", &hard, name)
		}
	}
	return nil
}

func (c *Cluster) openLedgers(p *planner) ([]*quotaLedger, error) {
	var ledgers []*quotaLedger
	existing := slices.Concat(slices.Collect(maps.Values(p.live.byKind))...)
	for _, o := range p.resultsOfKind(kindQuota) {
		quota, err := asQuota(o)
		if err != nil {
			return nil, err
		}
		used, err := c.totalUsage(quota, existing)
		if err != nil {
			return nil, err
		}
		ledgers = append(ledgers, &quotaLedger{
			ref: refOf(o), quota: quota, isRestored: p.restoresSpec(refOf(o)), used: used, exceeded: sets.New[corev1.ResourceName](),
		})
	}
	return ledgers, nil
}

func (c *Cluster) totalUsage(quota *corev1.ResourceQuota, objects []*object) (corev1.ResourceList, error) {
	total := corev1.ResourceList{}
	for _, o := range objects {
		usage, err := c.quotaUsage(quota, o)
		if err != nil {
			return nil, err
		}
		addUsage(total, usage)
	}
	return total, nil
}

func addUsage(to, usage corev1.ResourceList) {
	for name, amount := range usage {
		sum := to[name].DeepCopy()
		sum.Add(amount)
		to[name] = sum
	}
}

func (c *Cluster) quotaUsage(quota *corev1.ResourceQuota, o *object) (corev1.ResourceList, error) {
	mapping, err := c.Mapper.RESTMapping(o.GroupVersionKind().GroupKind())
	if err != nil {
		return nil, err
	}
	usage, err := c.Admission.QuotaUsage(quota, mapping.Resource.GroupResource(), o)
	if err != nil {
		return nil, fmt.Errorf("compute what %q uses of ResourceQuota %s: %w", refOf(o), quota.Name, err)
	}
	return usage, nil
}

// addedUsage returns the amounts by which writing content raises the usage of a quota.
func (c *Cluster) addedUsage(quota *corev1.ResourceQuota, s *Step, content *object) (corev1.ResourceList, error) {
	added, err := c.quotaUsage(quota, content)
	if err != nil {
		return nil, err
	}
	var before corev1.ResourceList
	if s.live != nil {
		if before, err = c.quotaUsage(quota, s.live); err != nil {
			return nil, err
		}
	}
	for name, amount := range added {
		amount.Sub(before[name])
		if added[name] = amount; amount.Sign() <= 0 {
			delete(added, name)
		}
	}
	return added, nil
}

// chargeQuotas adds a step to the ledgers, or rejects it. content is the object after admission, or nil if that is unchanged.
func (c *Cluster) chargeQuotas(ledgers []*quotaLedger, s *Step, content *object) error {
	if content == nil {
		content = s.content()
	}
	added := make([]corev1.ResourceList, len(ledgers))
	for i, l := range ledgers {
		var err error
		if added[i], err = c.addedUsage(l.quota, s, content); err != nil {
			return err
		}
		if l.isRestored {
			s.restoredQuotas = append(s.restoredQuotas, l.ref.Name)
			continue
		}
		if s.Kind == kindPod {
			if err := c.Admission.CheckQuotaConstraints(l.quota, content); err != nil {
				return s.reject(fmt.Sprintf("for %s it %v", l.ref, err), "remove that limit")
			}
		}
		if needed := l.excess(added[i]); len(needed) > 0 {
			name := slices.Min(slices.Collect(maps.Keys(needed)))
			hard, total := l.quota.Spec.Hard[name], needed[name]
			return s.reject(fmt.Sprintf("%s limits %s to %s", l.ref, name, &hard), "raise that limit to "+total.String())
		}
	}
	for i, l := range ledgers {
		l.exceeded.Insert(slices.Collect(maps.Keys(l.excess(added[i])))...)
		addUsage(l.used, added[i])
	}
	return nil
}

// excess returns the new totals of the resources that an added usage takes above their limits.
func (l *quotaLedger) excess(added corev1.ResourceList) corev1.ResourceList {
	totals := corev1.ResourceList{}
	for name, amount := range added {
		total := l.used[name].DeepCopy()
		total.Add(amount)
		if hard, isLimited := l.quota.Spec.Hard[name]; isLimited && total.Cmp(hard) > 0 {
			totals[name] = total
		}
	}
	return totals
}

// quotaRejection matches the errors of the ResourceQuota plugin, which have the quota's name only in their text.
var quotaRejection = regexp.MustCompile(`is forbidden: (?:exceeded|failed|status unknown for) quota: ([^,:]+)`)

// isRejectedByRestoredQuota reports whether a write has to skip the quotas. It tries without that first, so that admission
// counts every object that fits.
func (s *Step) isRejectedByRestoredQuota(err error) bool {
	if !apierrors.IsForbidden(err) {
		return false
	}
	match := quotaRejection.FindStringSubmatch(err.Error())
	return match != nil && slices.Contains(s.restoredQuotas, match[1])
}

// heldQuotas names the quotas among the held objects of an imported namespace. The start keeps no account of other quotas,
// so it skips none if the namespace has one.
func (c *Cluster) heldQuotas(ctx context.Context, namespace string, steps []*Step) ([]string, error) {
	held := map[string]*object{}
	for _, s := range steps {
		if s.Kind == kindQuota && s.writes() {
			held[s.Name] = s.saved
		}
	}
	if len(held) == 0 {
		return nil, nil
	}
	hasOthers := false
	err := forEachObject(ctx, c.core("resourcequotas", namespace), func(live *object) error {
		saved := held[live.GetName()]
		hasOthers = hasOthers || saved == nil || (&Step{saved: saved, live: live}).changes("spec")
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the quotas of namespace %s: %w", namespace, err)
	}
	if hasOthers {
		return nil, nil
	}
	return slices.Sorted(maps.Keys(held)), nil
}

func asQuota(o *object) (*corev1.ResourceQuota, error) {
	quota := &corev1.ResourceQuota{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, quota); err != nil {
		return nil, fmt.Errorf("decode %q: %w", refOf(o), err)
	}
	return quota, nil
}
