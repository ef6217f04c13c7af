package action

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/test/chaos/internal/schedule"
)

// restoreRunner returns a Runner with a snapshot and healthy peers. Its first restore command returns firstResult.
func restoreRunner(firstResult error) *Runner {
	r := fakeRunner(func(_ int, script string) (_ string, err error) {
		if strings.Contains(script, "snapshot restore") {
			err, firstResult = firstResult, nil
			return "", err
		}
		const voter = `{"voter": true, "reachable": true}`
		return `{"peers": [` + voter + "," + voter + "," + voter + "]}", nil
	})
	api := fake.NewClientset()
	r.bed.API, r.bed.PeerAPI = api, []kubernetes.Interface{api, api, api}
	r.latestSnapshot.host = 1
	return r
}

func TestRestore_IsRepeatedOnlyIfItChangedNothing(t *testing.T) {
	for failure, want := range map[string]string{
		"no leader; nothing was changed: try again": "",
		"controld did not start":                    "controld did not start",
	} {
		synctest.Test(t, func(t *testing.T) {
			expectError(t, failure, restoreRunner(errors.New(failure)).restore(t.Context(), schedule.Step{}), want)
		})
	}
}
