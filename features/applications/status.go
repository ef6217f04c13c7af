package applications

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// States of an application.
const (
	Applied  = "applied"
	Applying = "applying"
	Removing = "removing"
	Failing  = "failing"  // The cluster tries again, unless a hook has failed.
	Broken   = "broken"   // Its files on a peer cannot be used.
	Degraded = "degraded" // It was applied, but a workload or namespace is missing, or a workload cannot create pods.
)

// applyAgainAdvice says how to make the cluster apply an unchanged application again.
const applyAgainAdvice = "reinstall the package, or `touch` the application's file in a peer's applications directory " +
	"(by default /var/lib/controld/applications)"

// Status is one line of `controld applications`.
type Status struct {
	Name    string   `json:"name"`
	State   string   `json:"state"`
	Objects int      `json:"objects"`
	Peers   []string `json:"peers"` // the peers whose directories contain the application
	Problem string   `json:"problem,omitempty"`
	// Version is the version of its package, if that is known.
	Version string `json:"version,omitempty"`
	// Waiting says what the application is waiting for, such as a running hook.
	Waiting string `json:"waiting,omitempty"`
	// FailedHook is the event, such as "pre-upgrade", at which a hook failed. The cluster does not retry it by itself.
	FailedHook string `json:"failedHook,omitempty"`
	// FailedJobs are the ordinary Jobs of an applied application that have failed, as NAMESPACE/NAME. The state stays
	// Applied: the cluster has nothing left to apply, and an installation does not wait for such Jobs.
	FailedJobs []string `json:"failedJobs,omitempty"`
	// DegradedObjects names the objects that cause the state Degraded.
	DegradedObjects []string `json:"degradedObjects,omitempty"`
	// SharedWith names the other applications that have some of its objects, other than namespaces.
	SharedWith []string `json:"sharedWith,omitempty"`
	// BrokenOn names the peer that causes the state Broken, if that is another peer.
	BrokenOn string `json:"brokenOn,omitempty"`
	// Warnings are the warnings from the last change, such as Pod Security violations. They do not affect
	// the state.
	Warnings []string `json:"warnings,omitempty"`
}

// Status returns the status of all applications, in the order of their names.
func (t *ManifestWatcher) Status(ctx context.Context) ([]Status, error) {
	all, err := ListFrom(ctx, t.recordStore())
	if err != nil {
		return nil, err
	}
	broken, peers := t.Broken(), t.Peers()
	for name := range broken {
		if all[name] == nil {
			all[name] = &Record{Name: name}
		}
	}
	names := slices.Sorted(maps.Keys(all))
	owners := map[Ref][]string{}
	for _, name := range names {
		for _, o := range all[name].Objects {
			if o = o.withDefaultNamespace(); o.Kind != "Namespace" && !slices.Contains(owners[o], name) {
				owners[o] = append(owners[o], name)
			}
		}
	}
	readHistory := sync.OnceValues(func() (ClusterHistory, error) { return t.History(ctx) })
	out := []Status{}
	for _, name := range names {
		r := all[name]
		s := r.status(peers)
		s.Warnings, s.SharedWith = slices.Concat(r.FileWarnings, s.Warnings), r.sharedWith(owners)
		if broken[name] != "" {
			s.State, s.Problem = Broken, broken[name]
		}
		if r.isHeldVersion() && t.History != nil {
			history, err := readHistory()
			if err != nil {
				return nil, err
			}
			if history.Lost.holdsNewVersions(r) {
				s.Warnings = append(s.Warnings, "the Jobs and hooks of new versions are held back too: "+EndHoldAdvice)
			}
		}
		if s.State == Applied && t.Jobs != nil {
			if err := t.reportFailedJobs(ctx, r, &s); err != nil {
				return nil, err
			}
		}
		if s.State == Applied && t.Workloads != nil {
			if err := t.reportDegradedObjects(ctx, r, &s); err != nil {
				return nil, err
			}
		}
		switch {
		case r.Stamp == "" || len(s.Peers) > 0 || s.State == Broken:
		case s.Problem == "":
			s.Problem = s.missingManifestsNote()
		default:
			s.Warnings = append(s.Warnings, s.missingManifestsNote())
		}
		if i := slices.IndexFunc(r.Objects, func(o Ref) bool { return len(owners[o.withDefaultNamespace()]) > 1 }); i >= 0 && s.Problem == "" {
			s.Problem = fmt.Sprintf("%s is in each of %s; where they differ, the one that was applied last counts", r.Objects[i], strings.Join(owners[r.Objects[i].withDefaultNamespace()], ", "))
		}
		out = append(out, s)
	}
	return out, nil
}

// sharedWith returns the other applications that have some of the record's objects. owners has the applications of each object.
func (r *Record) sharedWith(owners map[Ref][]string) (others []string) {
	for _, ref := range r.Objects {
		for _, name := range owners[ref.withDefaultNamespace()] {
			if name != r.Name && !slices.Contains(others, name) {
				others = append(others, name)
			}
		}
	}
	slices.Sort(others)
	return others
}

// missingManifestsNote describes an application that no peer has.
func (s Status) missingManifestsNote() string {
	note := fmt.Sprintf("it keeps running, but no peer has its manifests: install it again, or delete it with `controld applications remove %s`", s.Name)
	if len(s.SharedWith) > 0 {
		note += ", which keeps the objects that are also in " + strings.Join(s.SharedWith, ", ")
	}
	return note
}

// reportFailedJobs sets the FailedJobs and the Problem of an applied application.
func (t *ManifestWatcher) reportFailedJobs(ctx context.Context, r *Record, s *Status) error {
	var lines []string
	for _, ref := range r.Objects {
		if !isJob(ref) {
			continue
		}
		namespace := cmp.Or(ref.Namespace, metav1.NamespaceDefault)
		job, err := t.Jobs.Jobs(namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read %s of application %s: %w", ref, r.Name, err)
		}
		for _, c := range job.Status.Conditions {
			if c.Type == batchv1.JobFailed && c.Status == v1.ConditionTrue && job.Annotations[Annotation] == r.Name {
				s.FailedJobs = append(s.FailedJobs, namespace+"/"+job.Name)
				lines = append(lines, fmt.Sprintf("Job %[1]s/%[2]s has failed (%[3]s); see `kubectl -n %[1]s logs job/%[2]s`", namespace, job.Name, c.Reason))
			}
		}
	}
	if len(lines) > 0 {
		s.Problem = strings.Join(lines, "\n") + "\ndelete the Job to clear this report; to run it again, then " + r.createJobAgainAdvice()
	}
	return nil
}

func (r *Record) status(peers map[string]string) Status {
	s := Status{Name: r.Name, State: Applied, Objects: len(r.Objects), Problem: r.Problem, Version: r.Version, Waiting: r.Waiting, Warnings: r.Warnings}
	if err := r.checkFormat(); err != nil {
		s.Problem = err.Error()
	}
	switch {
	case s.Problem != "":
		s.State = Failing
	case r.Stamp == "":
		s.State = Removing
	case r.Stamp != r.Applied:
		s.State = Applying
	}
	if r.hookFailed() {
		s.FailedHook = r.release.Operation.hookEvent()
	}
	s.Peers = r.peerNames(peers)
	return s
}

// peerNames returns the sorted names of the holders that are still peers.
func (r *Record) peerNames(peers map[string]string) (names []string) {
	for id := range r.Holders {
		if peers[id] != "" {
			names = append(names, peers[id])
		}
	}
	slices.Sort(names)
	return names
}

// WithBroken returns all with the state Broken for the entries that another peer cannot use. reasons is the result of
// ManifestWatcher.Broken on that peer. An application that is broken already keeps its reason.
func WithBroken(all []Status, peer string, reasons map[string]string) []Status {
	for name, reason := range reasons {
		i := slices.IndexFunc(all, func(s Status) bool { return s.Name == name })
		if i < 0 {
			i, all = len(all), append(all, Status{Name: name})
		}
		if s := &all[i]; s.State != Broken {
			s.State, s.BrokenOn, s.Problem = Broken, peer, "on peer "+peer+": "+reason
		}
	}
	slices.SortFunc(all, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return all
}
