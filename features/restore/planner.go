package restore

import "slices"

// planner gives checks the two states, and the steps of the other objects.
type planner struct {
	saved, live *State
	options     Options
	steps       map[Ref]*Step
	// returningAccounts is filled by withoutReturningAccounts.
	returningAccounts map[string]bool
}

// checkEffects runs the checks of all steps that write.
func checkEffects(saved, live *State, steps []*Step, options Options) *planner {
	p := &planner{saved: saved, live: live, options: options, steps: map[Ref]*Step{}}
	for _, s := range steps {
		p.steps[s.Ref] = s
	}
	p.keepHelmHistory(options)
	// Reverted Services come first, because a new Service gets the node ports that they release.
	isRevert := func(s *Step) bool { return s.Kind == kindService && s.Action == Revert }
	isOther := func(s *Step) bool { return !isRevert(s) }
	for _, s := range slices.Concat(slices.DeleteFunc(slices.Clone(steps), isOther), slices.DeleteFunc(slices.Clone(steps), isRevert)) {
		if !s.writes() {
			continue
		}
		for _, check := range ruleFor(s.saved).checks {
			if check(p, s); !s.writes() {
				break
			}
		}
	}
	warnOfNewerLimits(steps)
	noteApplications(steps)
	return p
}

// result returns an object as it will be after the restore, or nil.
func (p *planner) result(ref Ref) *object {
	if s := p.steps[ref]; s != nil && s.writes() {
		return s.saved
	}
	return p.live.objects[ref]
}

// survived reports whether the object in the snapshot still exists, and not merely one of its name.
func (p *planner) survived(ref Ref) bool {
	was, is := p.saved.objects[ref], p.live.objects[ref]
	return was != nil && is != nil && was.GetUID() == is.GetUID()
}

// namespaceSurvived reports whether the missing objects were deleted one by one, which may have been deliberate.
func (p *planner) namespaceSurvived() bool { return p.survived(Ref{kindNamespace, p.saved.namespace}) }
