package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// sampledSite has one set, and a node that answers each volume's test restore with its entry in errs.
type sampledSite struct {
	*fixture
	errs   map[string]error
	tested []string
}

func (s *sampledSite) inventory(context.Context) (inventory, error) {
	return newInventory(slices.Collect(maps.Keys(s.errs))...), nil
}

func (s *sampledSite) RunJob(_ context.Context, _ string, job sitebackup.Job, _ func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	name := job.Restore.Scratch.Pool // It is also the name in newInventory.
	s.tested = append(s.tested, name)
	return nil, s.errs[name]
}

func newSampledSite(t *testing.T, errs map[string]error) *sampledSite {
	s := &sampledSite{fixture: newFixture(t), errs: errs}
	s.source = s
	set := sitebackup.Set{ID: "20270101-000000"}
	for name := range errs {
		saved := sitebackup.VolumeResult{Outcome: sitebackup.Saved, Data: sitebackup.Data{Repository: "pvc-" + name + "-1"}}
		set.Volumes = append(set.Volumes, sitebackup.Volume{Claim: sitebackup.Claim{Namespace: "shop", Name: name}, VolumeResult: saved})
	}
	must(t, s.WriteSet(t.Context(), set))
	return s
}

// sample returns the problems of one verification's test restores, and the volumes with a warning.
func (s *sampledSite) sample() (problems, warned []string) {
	current := session{Catalog: s.Catalog, executor: s, destination: s.settings.destination()}
	problems, err := s.restoreSamples(s.t.Context(), current, "", sitebackup.Run{}, &progress{})
	must(s.t, err)
	for _, w := range s.reporter().warnings() {
		warned = append(warned, w.Subject)
	}
	return problems, warned
}

// Every volume gets its turn. A failure is reported until the volume passes, and a test that cannot be made is no failure.
func TestProperty_SamplesRotateAndFailuresStay(t *testing.T) {
	noRoom, mismatch := errors.New("no room"), sitebackup.TestFailure("other contents")
	property.Check(t, 25, func(r *rapid.T) {
		errs, failing := map[string]error{}, 0
		for i := range rapid.IntRange(1, maxFailedSamples).Draw(r, "volumes") {
			name := fmt.Sprint("v", i)
			if errs[name] = rapid.SampledFrom([]error{nil, noRoom, mismatch}).Draw(r, name); errors.Is(errs[name], mismatch) {
				failing++
			}
		}
		s := newSampledSite(t, errs)
		var problems, warned []string
		for range errs {
			problems, warned = s.sample()
		}
		if tested := slices.Compact(slices.Sorted(slices.Values(s.tested))); len(tested) != len(errs) || len(problems) != failing || len(warned) != failing {
			r.Fatalf("got the tests %v, the problems %q and the warnings %v, want all volumes and %d failures", s.tested, problems, warned, failing)
		}
		for _, step := range []struct {
			answer       error
			wantWarnings int
		}{{answer: noRoom, wantWarnings: failing}, {answer: nil}} {
			for name := range errs {
				errs[name] = step.answer
			}
			if problems, warned = s.sample(); len(problems) > 0 || len(warned) != step.wantWarnings {
				r.Fatalf("after the answer %v: got the problems %q and the warnings %v, want none and %d", step.answer, problems, warned, step.wantWarnings)
			}
		}
	})
}

func TestVerify_ReportsTheTestRestore(t *testing.T) {
	f := newFixture(t)
	f.program = restictest.Program(t)
	f.await(f.create(t.Context(), false))
	answer := func(err error) sitebackup.Status {
		f.job = func(context.Context) ([]sitebackup.VolumeResult, error) { return nil, err }
		return f.await(f.verify(t.Context(), "", true))
	}
	status := answer(errors.New(`this node cannot back up or restore volumes of the driver "scratch"`))
	wantText(t, status.TestRestores, "was not tested: node n1 runs a release without test restores")
	wantEqual(t, "problems and warnings", len(status.Verify.Problems)+len(f.reporter().warnings()), 0)

	wantText(t, answer(sitebackup.TestFailure("other contents")).Verify.Problems, "failed its test restore on node n1: other contents")
	wantEqual(t, "the warning", f.reporter().warnings()[0].Code, health.BackupNotVerified)

	wantText(t, answer(nil).TestRestores, "matches the set")
	wantEqual(t, "warnings", len(f.reporter().warnings()), 0)
}
