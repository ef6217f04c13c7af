package namespacerestore

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
)

// A quotaLedger follows the usage of a ResourceQuota through the steps of a plan.
type quotaLedger struct {
	ref Ref
	// quota has the limits that apply up to phaseLimits if isEarly is set, and otherwise those that apply after it.
	quota   *corev1.ResourceQuota
	isEarly bool
	// mayRaise is set for a quota that the restore returns to its saved state.
	mayRaise bool
	used     corev1.ResourceList
}

// planQuotas raises the saved quotas for as long as the saved objects need, and leaves out the objects for which another
// quota has no room. Limits on pods are not raised, because waiting controllers would take the room.
func (c *Cluster) planQuotas(plan *Plan, admitted map[*Step]*object) error {
	ledgers, err := c.openLedgers(plan)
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
		if l.mayRaise {
			plan.addInterimQuota(l)
		}
	}
	return nil
}

func (c *Cluster) openLedgers(plan *Plan) ([]*quotaLedger, error) {
	p := plan.planner
	var ledgers []*quotaLedger
	var refs []Ref
	for _, o := range slices.Concat(p.live.ofKind(kindQuota), p.saved.ofKind(kindQuota)) {
		if ref := refOf(o); !slices.Contains(refs, ref) && p.result(ref) != nil {
			refs = append(refs, ref)
		}
	}
	for _, ref := range refs {
		final, err := asQuota(p.result(ref))
		if err != nil {
			return nil, err
		}
		step := p.steps[ref]
		mayRaise := step == nil && p.options.selects(ref) || step != nil && step.writes()
		if live := p.live.objects[ref]; live != nil {
			early, err := asQuota(live)
			if err != nil {
				return nil, err
			}
			loosen(early.Spec.Hard, final.Spec.Hard)
			ledgers = append(ledgers, &quotaLedger{ref: ref, quota: early, isEarly: true, mayRaise: mayRaise})
		}
		ledgers = append(ledgers, &quotaLedger{ref: ref, quota: final, mayRaise: mayRaise})
	}
	for _, l := range ledgers {
		l.used = corev1.ResourceList{}
		for _, objects := range p.live.byKind {
			for _, o := range objects {
				usage, err := c.quotaUsage(l.quota, o)
				if err != nil {
					return nil, err
				}
				addUsage(l.used, usage)
			}
		}
	}
	return ledgers, nil
}

// loosen changes hard so that it admits everything that it or other admits.
func loosen(hard, other corev1.ResourceList) {
	for name, limit := range hard {
		if otherLimit, found := other[name]; !found {
			delete(hard, name)
		} else if otherLimit.Cmp(limit) > 0 {
			hard[name] = otherLimit
		}
	}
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
	totals := make([]corev1.ResourceList, len(ledgers))
	isEarly := s.phase() < phaseLimits || s.phase() == phaseLimits && s.Kind != kindQuota
	var raises []func()
	for i, l := range ledgers {
		added, err := c.addedUsage(l.quota, s, content)
		if err != nil {
			return err
		}
		totals[i] = l.used.DeepCopy()
		addUsage(totals[i], added)
		if l.isEarly != isEarly || !l.isEarly && l.ref == s.Ref {
			continue
		}
		if s.Kind == kindPod {
			if err := c.Admission.CheckQuotaConstraints(l.quota, content); err != nil {
				return s.reject(fmt.Sprintf("for %s it %v", l.ref, err), "remove that limit")
			}
		}
		for _, name := range slices.Sorted(maps.Keys(added)) {
			hard, isLimited := l.quota.Spec.Hard[name]
			switch needed := totals[i][name]; {
			case !isLimited, needed.Cmp(hard) <= 0:
			case l.mayRaise && s.Kind != kindPod:
				raises = append(raises, func() { l.quota.Spec.Hard[name] = needed })
			default:
				return s.reject(fmt.Sprintf("%s limits %s to %s", l.ref, name, &hard), "raise that limit to "+needed.String())
			}
		}
	}
	for _, raise := range raises {
		raise()
	}
	for i, l := range ledgers {
		l.used = totals[i]
	}
	return nil
}

// addInterimQuota writes the limits of a ledger for its phases, if they differ from those that the quota has anyway.
func (p *Plan) addInterimQuota(l *quotaLedger) {
	saved, live, step := p.planner.saved.objects[l.ref], p.planner.live.objects[l.ref], p.planner.steps[l.ref]
	if step != nil && !step.writes() {
		return
	}
	hard := map[string]any{}
	for name, limit := range l.quota.Spec.Hard {
		hard[string(name)] = limit.String()
	}
	usual, when := saved, phaseLimits
	if l.isEarly {
		usual, when = live, phaseNamespace
	}
	if was := section(usual, "spec", "hard"); len(hard)+len(was) == 0 || reflect.DeepEqual(hard, was) {
		return
	}
	if step == nil { // The quota has not changed.
		step = &Step{Ref: l.ref, Action: Revert, saved: saved, live: live}
		p.Steps, p.planner.steps[l.ref] = append(p.Steps, step), step
	}
	content := usual.DeepCopy()
	if section(content, "spec")["hard"] = hard; len(hard) == 0 {
		delete(section(content, "spec"), "hard")
	}
	step.interim = append(step.interim, interimWrite{when, content})
	if !l.isEarly {
		step.movedTo = new(phaseFinalLimits)
	}
	for _, name := range slices.Sorted(maps.Keys(l.quota.Spec.Hard)) {
		limit := text(saved, "spec", "hard", string(name))
		if hard[string(name)] != limit && hard[string(name)] != text(usual, "spec", "hard", string(name)) {
			step.warn("the restored objects exceed its limit of %s for %s, which is raised until they exist: new ones are then rejected", limit, name)
		}
	}
}

// postponeCountLimits is for a plan that was made without the state of its namespaces. It creates each new quota without
// the limits on the numbers of the objects that follow it, and adds those limits at the end.
func (c *Cluster) postponeCountLimits(plan *Plan) {
	for _, quota := range plan.creations(kindQuota) {
		content := quota.saved.DeepCopy()
		hard := section(content, "spec", "hard")
		for _, s := range plan.Steps {
			if s.phase() <= phaseLimits || s.Kind == kindQuota || s.saved.GetNamespace() != content.GetNamespace() {
				continue
			}
			if mapping, err := c.Mapper.RESTMapping(s.saved.GroupVersionKind().GroupKind()); err == nil { // Its own step reports an error.
				resource := mapping.Resource.GroupResource().String()
				deleteKeys(hard, resource, "count/"+resource)
			}
		}
		if len(hard) == len(section(quota.saved, "spec", "hard")) {
			continue
		}
		if quota.movedTo = new(phaseFinalLimits); len(hard) > 0 {
			quota.interim = []interimWrite{{phaseLimits, content}}
		}
	}
}

func asQuota(o *object) (*corev1.ResourceQuota, error) {
	quota := &corev1.ResourceQuota{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, quota); err != nil {
		return nil, fmt.Errorf("decode %q: %w", refOf(o), err)
	}
	return quota, nil
}

// awaitQuotas waits until the written quotas are in effect. Admission enforces only the limits in a quota's status.
func (c *Cluster) awaitQuotas(ctx context.Context, steps []*Step) error {
	for _, s := range steps {
		if s.Kind != kindQuota || !s.Done {
			continue
		}
		err := wait.PollUntilContextTimeout(ctx, 100*time.Millisecond, c.RetryFor, true, func(ctx context.Context) (bool, error) {
			live, err := c.lookUp(ctx, s.saved)
			if isTemporary(err) {
				return false, nil
			}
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
			return fmt.Errorf("%q has not taken effect: %w: check the controllers with `controld status`, and run the command again", s.Ref, err)
		}
	}
	return nil
}
