package namespacerestore

import "slices"

// An interimWrite gives a restricting object other content for some phases, so that the saved objects can pass it.
type interimWrite struct {
	phase   phase
	content *object
}

// interimSteps returns the interim writes of a phase as steps. They are not part of the plan's output.
func (p *Plan) interimSteps(current phase) (steps []*Step) {
	for _, s := range p.Steps {
		for _, write := range s.interim {
			if write.phase == current && s.writes() {
				steps = append(steps, &Step{
					Ref: s.Ref, Action: s.Action, parent: s, live: s.live, saved: write.content, toCreate: forCreation(write.content),
				})
			}
		}
	}
	return steps
}

// isInterimState reports whether an object has content that the restore has given it, and that the step replaces.
func (s *Step) isInterimState(live *object) bool {
	if s.Kind == kindService {
		return s.Action == Create && isUnfinished(live) && isIncompleteService(s.saved, live)
	}
	if s.parent != nil {
		s = s.parent
	}
	has := func(content *object) bool { return len(changedFields(forUpdate(content, live), live)) == 0 }
	return len(s.interim) > 0 && (has(s.saved) || slices.ContainsFunc(s.interim, func(w interimWrite) bool { return has(w.content) }))
}

// mayBeInterimState reports whether an interrupted restore may have left an object with other content than the saved one.
func mayBeInterimState(live *object) bool {
	return isUnfinished(live) && slices.Contains([]string{kindNamespace, kindQuota, kindService}, refOf(live).Kind)
}
