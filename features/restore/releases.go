package restore

import (
	"slices"
	"strconv"
)

// helmRevision returns the release and the revision that one of Helm's records describes, or 0 for any other object.
func helmRevision(o *object) (release string, revision int) {
	if o == nil || refOf(o).Kind != kindSecret && refOf(o).Kind != kindConfigMap || o.GetLabels()["owner"] != "helm" {
		return "", 0
	}
	revision, _ = strconv.Atoi(o.GetLabels()["version"])
	return o.GetLabels()["name"], revision
}

// newestHelmRecords returns the record with the highest revision of each release.
func (s *State) newestHelmRecords() map[string]*object {
	newest := map[string]*object{}
	for _, o := range s.objects {
		release, revision := helmRevision(o)
		if _, highest := helmRevision(newest[release]); revision > highest {
			newest[release] = o
		}
	}
	return newest
}

// keepHelmHistory leaves the records of a release alone if it has a newer revision. Helm takes the highest revision for
// the current one, whatever the older records say.
func (p *planner) keepHelmHistory(options Options) {
	current := p.live.newestHelmRecords()
	for release, record := range p.saved.newestHelmRecords() {
		_, was := helmRevision(record)
		_, is := helmRevision(current[release])
		if is <= was {
			continue
		}
		for _, s := range p.steps {
			if name, revision := helmRevision(s.saved); revision > 0 && name == release && s.writes() {
				s.omit("Helm has a newer revision of this release")
			}
		}
		switch s := p.steps[refOf(current[release])]; {
		case s == nil, options.OnlyDeleted:
		case p.live.objects[refOf(record)] == nil:
			s.warn("Helm still takes revision %d for the current one, and no longer has revision %d: run `helm upgrade %s` with the old chart and values", is, was, release)
		default:
			s.warn("Helm still takes revision %d for the current one: run `helm rollback %s %d --namespace %s`", is, release, was, p.saved.namespace)
		}
	}
}

// noteApplications names each application once whose objects are written, because its record is not restored.
func noteApplications(steps []*Step) {
	var named []string
	for _, s := range steps {
		if !s.writes() {
			continue
		}
		if name := s.saved.GetAnnotations()["tripod.dev/application"]; name != "" && !slices.Contains(named, name) {
			named = append(named, name)
			s.Note = appendClause(s.Note, "it belongs to application "+name+": if that was upgraded or removed since the snapshot, install its old version too")
		}
	}
}
