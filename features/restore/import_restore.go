package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

func isUnstarted(namespace *object) bool {
	return importState(namespace) != "" && importState(namespace) != stateStarted
}

// isRecordKey reports whether a store key has the name that writeRecord gives to the records of a namespace.
func isRecordKey(key, namespace string) bool {
	hash, found := strings.CutPrefix(key, "/registry/secrets/kube-system/import-"+namespace+"-")
	return found && !strings.Contains(hash, "-")
}

// decodeRecords reads the import records of an unstarted namespace from the values of a snapshot.
func (s *State) decodeRecords(values map[string][]byte, decrypt Decrypt, discardUnreadable bool) error {
	namespace := s.objects[Ref{kindNamespace, s.namespace}]
	if !isUnstarted(namespace) {
		return nil
	}
	s.records = map[recordType][]*object{}
	for key, value := range values {
		if !isRecordKey(key, s.namespace) {
			continue
		}
		secret, err := decode(key, value, decrypt)
		if err != nil {
			if discardUnreadable {
				continue
			}
			return fmt.Errorf("%w; if that key is lost, --discard-unreadable-secrets leaves the held objects out", err)
		}
		for _, kind := range []recordType{recordHeld, recordCopied} {
			o := &object{} // planImportState warns of a held object that is missing.
			if secret.GetLabels()[string(kind)] == string(namespace.GetUID()) && decodeCompressed(base64Field(secret, "data", recordKey), o) == nil {
				s.records[kind] = append(s.records[kind], o)
			}
		}
	}
	return nil
}

// keepImportProgress keeps a restore from undoing an import, a mount or a start that followed the snapshot.
func (p *Plan) keepImportProgress(live *State) {
	state := importState(live.objects[Ref{kindNamespace, p.Namespace}])
	for _, s := range p.Steps {
		switch {
		case s.Action == Create && s.Kind == kindPod && s.saved.GetLabels()[mountLabel] != "" && state == stateStarted:
			s.omit("it only mounted a volume for the import")
		case s.Action != Revert:
		case s.Kind == kindClaim && s.changes("metadata", "annotations", dataSourceKey):
			s.keepField("metadata", "annotations", dataSourceKey)
		case s.Kind != kindNamespace:
		case state != "" && importState(s.saved) != stateStarted:
			s.keepField("metadata", "labels", importStateLabel)
			s.keepField("metadata", "labels", importBlockLabel)
			s.keepField("metadata", "annotations", heldCountKey)
			s.keepField("metadata", "annotations", runningKey)
		case isUnstarted(s.saved) && len(live.ofKind(kindPod)) > 0: // The pods that run here must remain replaceable.
			s.keepField("metadata", "labels", importBlockLabel)
		}
	}
}

// planImportState restores the held objects together with their Namespace, or warns that they do not return.
func (p *Plan) planImportState(saved, live *State, options Options) {
	ref := Ref{kindNamespace, p.Namespace}
	was, is := saved.objects[ref], live.objects[ref]
	if !isUnstarted(was) || is != nil && (!isIncluded(options.Include, ref) || slices.ContainsFunc(options.Exclude, ref.matches)) {
		return
	}
	s := p.step(ref)
	if s == nil {
		s = &Step{Ref: ref, Action: Keep, saved: was, live: is}
		p.Steps = append(p.Steps, s)
	}
	switch {
	case importState(is) == stateStarted:
		s.warn("it stays started, and the objects that were held at the time of the snapshot are not restored: use a later snapshot for them")
	case importState(is) == "" && !s.writes():
		s.warn("the held objects of its import are not restored: run the command again without --only-deleted")
	default:
		p.records = saved.records
		s.Note = appendClause(s.Note, "its missing held objects are restored, and wait for `controld import start`")
		if lacksHeldObjects(was, len(saved.records[recordHeld])) {
			s.warn("some of its held objects cannot be read from the snapshot: use another snapshot, or repeat `controld import`")
		}
	}
}

// restoreRecords stores the missing records under the Namespace's current UID. An existing record may be from a later
// import, so it stays.
func (c *Cluster) restoreRecords(ctx context.Context, plan *Plan) error {
	if len(plan.records) == 0 {
		return nil
	}
	namespace, err := c.lookUp(ctx, plan.step(Ref{kindNamespace, plan.Namespace}).saved)
	if err != nil {
		return err
	}
	if !isUnstarted(namespace) {
		return errChangedMeanwhile
	}
	for kind, objects := range plan.records {
		existing, err := c.readRecords(ctx, namespace, kind)
		if err != nil {
			return err
		}
		missing := slices.DeleteFunc(slices.Clone(objects), func(o *object) bool { return existing[idOf(o)] != nil })
		err = inParallel(ctx, c, "restoring the import's records", missing, func(ctx context.Context, o *object) error {
			return c.writeRecord(ctx, namespace, kind, o)
		})
		if err != nil {
			return err
		}
	}
	return c.ensureHoldPolicy(ctx)
}
