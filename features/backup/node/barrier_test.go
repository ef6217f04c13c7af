package node

import (
	"context"
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestJobs_RunTheirHooksBetweenBarriers(t *testing.T) {
	for name, c := range map[string]struct {
		claims          []string
		pre             string
		skipHooks       bool
		failingRound    int
		calls, err, why string
	}{
		"only hooks":           {pre: "lock", calls: "recover wait a:lock wait wait a:unlock wait"},
		"hooks and a volume":   {claims: []string{"raw"}, pre: "lock", calls: "recover wait a:lock wait capture/a wait a:unlock wait pvc-raw-1 release", why: "elsewhere"},
		"only a volume":        {claims: []string{"raw"}, pre: "lock", skipHooks: true, failingRound: 4, calls: "recover wait wait capture/a wait wait release", err: "other job"},
		"its own hook fails":   {pre: "fail", calls: "recover wait a:fail a:unlock", err: "the pre hook"},
		"another hook fails":   {claims: []string{"raw"}, pre: "lock", failingRound: 2, calls: "recover wait a:lock wait a:unlock", err: "other job"},
		"another capture dies": {pre: "lock", failingRound: 3, calls: "recover wait a:lock wait wait a:unlock", err: "other job"},
	} {
		t.Run(name, func(t *testing.T) {
			n, rounds := startNode(t), 0
			n.addPod("a", c.pre, "unlock")
			n.views["raw"] = blockView(t, []byte("data"))
			defer n.grant(t, "pvc-raw-1", sitebackup.AppendOnly)()
			n.barrier = hostapi.Handle(sitebackup.BarrierRoute, func(context.Context, sitebackup.BarrierRequest) (sitebackup.BarrierResult, error) {
				n.record("wait")
				if rounds++; rounds == c.failingRound {
					return sitebackup.BarrierResult{}, errors.New("the other job failed")
				}
				return sitebackup.BarrierResult{Warnings: []string{"a hook was skipped elsewhere"}}, nil
			})
			job := backupOf(c.claims...)
			job.Backup.Barrier, job.Backup.PodUIDs, job.Backup.SkipHooks = "token", []string{"a"}, c.skipHooks
			for i := range job.Backup.Volumes {
				job.Backup.Volumes[i].Init = c.err == ""
			}
			last := n.run(t.Context(), job)
			wantText(t, last.Error, c.err)
			n.wantCalls(t, c.calls)
			for _, result := range last.Results {
				wantText(t, result.Reason, c.why)
			}
		})
	}
}
