package action

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// newRunnerWithSnapshot returns a Runner with a snapshot and healthy peers. Its first restore command returns firstResult.
func newRunnerWithSnapshot(firstResult error) *Runner {
	r := fakeRunner(func(_ int, script string) (_ string, err error) {
		if strings.Contains(script, "snapshot restore") {
			err, firstResult = firstResult, nil
			return "", err
		}
		const voter = `{"voter": true, "reachable": true}`
		return `{"peers": [` + voter + "," + voter + "," + voter + "]}", nil
	})
	api := fake.NewClientset()
	r.driver.API, r.driver.PeerAPI = api, []kubernetes.Interface{api, api, api}
	r.latestSnapshot.host = 1
	return r
}

func TestRestore_IsRepeatedOnlyIfItChangedNothing(t *testing.T) {
	for failure, want := range map[string]string{
		"no leader; nothing was changed: try again": "",
		"controld did not start":                    "controld did not start",
	} {
		synctest.Test(t, func(t *testing.T) {
			expectError(t, failure, newRunnerWithSnapshot(errors.New(failure)).restoreSnapshot(t.Context(), schedule.Step{}), want)
		})
	}
}

func TestRestore_AuditsEachPeerOnceItHasRestoredData(t *testing.T) {
	r := newRunnerWithSnapshot(nil)
	expectError(t, "restore", r.restoreSnapshot(t.Context(), schedule.Step{}), "")
	r.recorder.WithHistory(func(h *history.History) {
		got, followed := 0, h.Restores[0].AllPeersRejoinedAt
		for _, audit := range h.WriteAudits {
			if !audit.Began.Before(followed) {
				got++
			}
		}
		if followed.IsZero() || got != 3 {
			t.Errorf("got %d audits after %v, want 3 after the peers have followed", got, followed)
		}
	})
}
