package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	// maxSkippedSamples limits the search for a volume that can be tested. The next verification continues it.
	maxSkippedSamples = 10
	// maxFailedSamples limits the failed tests that are stored and repeated.
	maxFailedSamples = 10
	// maxScratchSizes limits the attempts with a scratch volume that was too small.
	maxScratchSizes = 4
	// unknownDriverText is in the answer of a node that runs 0.2.0.
	unknownDriverText = "cannot back up or restore volumes of the driver"
)

// sample is a saved volume whose PVC still exists.
type sample struct {
	sitebackup.Volume
	set string
	// node and pool have the PVC's volume now, so a test brings a local volume's data to no other host or disk. For a
	// volume on Ceph, node is one that could back it up, and pool is empty.
	node, pool string
}

// samplesOf returns each PVC's newest undamaged copy in the sets, which have the newest first. The result is sorted by key.
func samplesOf(sets []sitebackup.SetInfo, in inventory) (samples []sample) {
	saved := map[sitebackup.Claim]sample{}
	for _, set := range slices.Backward(sets) {
		for _, v := range set.Volumes {
			if isGood(set, v) {
				saved[v.Claim] = sample{Volume: v, set: set.ID}
			}
		}
	}
	for _, v := range in.volumes() {
		s, ok := saved[v.Claim]
		if !ok || v.Outcome != "" && v.Outcome != sitebackup.Failed {
			continue
		}
		switch {
		case v.Outcome == sitebackup.Failed:
		case v.driver == cephapi.Driver:
			s.node = in.nodeForCeph(v, s.set)
		default:
			s.node = v.Node
			s.pool, _, _ = strings.Cut(v.capture.Handle, "/")
		}
		samples = append(samples, s)
	}
	return samples
}

// sampling is the part of a verification that makes test restores.
type sampling struct {
	*coordinator
	session  session
	run      string
	progress *progress
	problems []string
}

// restoreSamples repeats the tests that have failed, and then tests the next volume in turn. With an empty id, it takes
// them from all sets.
func (c *coordinator) restoreSamples(ctx context.Context, s session, id string, run sitebackup.Run, p *progress) (problems []string, err error) {
	sets, err := s.Sets(ctx) // They now have the results of this verification.
	if err != nil {
		return nil, err
	}
	in, err := c.source.inventory(ctx)
	if err != nil {
		return nil, err
	}
	state, _, err := c.runs.stateAt(s.destination)
	if err != nil {
		return nil, err
	}
	all := samplesOf(sets, in)
	failed := slices.DeleteFunc(slices.Clone(state.TestRestores), func(t sitebackup.TestRestore) bool {
		return t.Result != sitebackup.TestFailed || !slices.ContainsFunc(all, func(s sample) bool { return s.Claim == t.Claim })
	})
	failed = failed[max(len(failed)-maxFailedSamples, 0):]
	if err := c.runs.updateAt(ctx, s.destination, func(state *sitebackup.State) { state.TestRestores = failed }); err != nil {
		return nil, err
	}
	sets = slices.DeleteFunc(sets, func(set sitebackup.SetInfo) bool { return id != "" && set.ID != id })
	var repeated, others []sample
	for _, v := range inTurn(samplesOf(sets, in), state.LastSampled) {
		if slices.ContainsFunc(failed, func(t sitebackup.TestRestore) bool { return t.Claim == v.Claim }) {
			repeated = append(repeated, v)
		} else {
			others = append(others, v)
		}
	}
	tests := &sampling{coordinator: c, session: s, run: run.ID, progress: p}
	err = tests.testSamples(ctx, repeated, others)
	return tests.problems, err
}

// inTurn rotates sorted samples so that they begin after the given key.
func inTurn(samples []sample, last string) []sample {
	next := max(slices.IndexFunc(samples, func(s sample) bool { return s.Key() > last }), 0)
	return slices.Concat(samples[next:], samples[:next])
}

func (s *sampling) testSamples(ctx context.Context, repeated, others []sample) error {
	s.progress.setStep("restoring a sample")
	for _, v := range repeated {
		if _, err := s.test(ctx, v); err != nil {
			return err
		}
	}
	for _, v := range others[:min(len(others), maxSkippedSamples)] {
		// The turn passes first, so that a volume whose test never ends does not keep the others from theirs.
		if err := s.runs.updateAt(ctx, s.session.destination, func(state *sitebackup.State) { state.LastSampled = v.Key() }); err != nil {
			return err
		}
		if result, err := s.test(ctx, v); err != nil || result != sitebackup.TestSkipped {
			return err
		}
	}
	return nil
}

// test makes a test restore and stores its result. An earlier failure stays until the same or a newer set is tested.
func (s *sampling) test(ctx context.Context, v sample) (sitebackup.TestResult, error) {
	t := sitebackup.TestRestore{Claim: v.Claim, Run: s.run, Set: v.set, Node: v.node, Result: sitebackup.TestPassed}
	if failure := s.restore(ctx, v); failure != nil {
		if ctx.Err() != nil {
			return "", context.Cause(ctx)
		}
		if err := s.confirm(ctx, s.session); err != nil { // A disk that was removed says nothing about the volume.
			return "", err
		}
		t.Result, t.Reason = classifyTest(failure, v.node)
	}
	t.Time = time.Now().UTC()
	s.log.Info("test restore ended", "pvc", t.Key(), "set", t.Set, "node", t.Node, "result", t.Result, "reason", t.Reason)
	if t.Result == sitebackup.TestFailed {
		s.problems = append(s.problems, t.String())
	}
	return t.Result, s.runs.updateAt(ctx, s.session.destination, func(state *sitebackup.State) {
		state.TestRestores = append(slices.DeleteFunc(slices.Clone(state.TestRestores), func(old sitebackup.TestRestore) bool {
			return old.Claim == t.Claim && t.Result != sitebackup.TestSkipped && old.Set <= t.Set
		}), t)
	})
}

func classifyTest(failure error, node string) (sitebackup.TestResult, string) {
	reason := shorten(health.Printable(strings.ReplaceAll(failure.Error(), "\n", "; ")))
	_, hasFailed := errors.AsType[sitebackup.TestFailure](failure)
	switch {
	case hasFailed:
		return sitebackup.TestFailed, reason
	case strings.Contains(reason, unknownDriverText):
		return sitebackup.TestSkipped, "node " + node + " runs a release without test restores: upgrade it"
	case node == "":
		return sitebackup.TestSkipped, reason
	}
	return sitebackup.TestSkipped, "node " + node + ": " + reason
}

// restore enlarges a scratch volume that was too small, as a real restore does.
func (s *sampling) restore(ctx context.Context, v sample) error {
	if v.node == "" {
		return errors.New("no running node has access to its volume")
	}
	ctx, watchdog := watchProgress(ctx, new(progressTime))
	defer watchdog.stop()
	scratch := sitebackup.ScratchFor(v.Volume)
	scratch.Pool = v.pool
	job := &sitebackup.RestoreJob{Handle: sitebackup.ScratchDriver, Block: v.Block, Data: v.Data, Scratch: &scratch}
	for attempt := 1; ; attempt++ {
		report, finish := s.progress.addJob(fmt.Sprintf("PVC %s on node %s", v.Key(), v.node), v.Data.Bytes)
		_, err := s.session.RunJob(ctx, v.node, sitebackup.Job{Driver: sitebackup.ScratchDriver, Restore: job}, watchdog.observing(report))
		finish(0)
		tooSmall, ok := errors.AsType[*sitebackup.TooSmallError](err)
		if !ok || attempt == maxScratchSizes {
			return err
		}
		if scratch.Bytes = tooSmall.NextSize(scratch.Bytes); scratch.Bytes == 0 {
			return err
		}
	}
}

// testRestoreWarnings has a warning for each volume whose last test has failed.
func testRestoreWarnings(tests []sitebackup.TestRestore) (warnings []health.Warning) {
	for _, t := range tests {
		if t.Result == sitebackup.TestFailed {
			warnings = append(warnings, health.New(health.BackupNotVerified, "", t.String()).WithSubject(t.Key()).WithNextStep(
				"Check the disks of node "+t.Node+", and run `controld backup create` and `controld backup verify`, which tests this volume again."))
		}
	}
	return warnings
}
