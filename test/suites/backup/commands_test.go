//go:build cluster

package backup

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	sb "github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const createCommand = "timeout 300 controld backup create -o json"

func decode[T any](t *testing.T, h testbed.Host, command string) T {
	t.Helper()
	value, err := testbed.Decode[T](h, command)
	testbed.Must(t, err)
	return value
}

// start runs a script in the background until the test ends. The returned function waits for its result.
func start(t *testing.T, h testbed.Host, script string) func() testbed.Result {
	wait := sync.OnceValue(func() testbed.Result {
		result, _ := h.Exec(t.Context(), nil, script) // The result has the exit code.
		return result
	})
	go wait()
	t.Cleanup(func() { wait() })
	return wait
}

func expectExit(t *testing.T, got testbed.Result, code int, text string) {
	t.Helper()
	if got.ExitCode != code || !strings.Contains(got.Output(), text) {
		t.Fatalf("got the exit code %d and\n%s\nwant %d and %q", got.ExitCode, got.Output(), code, text)
	}
}

// backUp creates a set, which must be complete.
func (s site) backUp(t *testing.T) (set sb.SetInfo) {
	t.Helper()
	testbed.Must(t, json.Unmarshal([]byte(s.operator.Run(t, createCommand)), &set))
	if set.State != sb.Complete {
		t.Fatalf("got %+v, want a complete set", set)
	}
	return set
}

func (s site) sets(t *testing.T) []sb.SetInfo {
	t.Helper()
	return decode[sb.SetList](t, s.operator, "controld backup list -o json").Sets
}

func (s site) setIDs(t *testing.T) (ids []string) {
	t.Helper()
	for _, set := range s.sets(t) {
		ids = append(ids, set.ID)
	}
	return ids
}

// expectVolume returns the entry of a PVC, given as NAMESPACE/NAME, after checking its outcome.
func expectVolume(t *testing.T, set sb.SetInfo, key string, want sb.Outcome) sb.Volume {
	t.Helper()
	i := slices.IndexFunc(set.Volumes, func(v sb.Volume) bool { return v.Key() == key })
	if i < 0 || set.Volumes[i].Outcome != want {
		t.Fatalf("got the volumes %+v in set %s, want %s to be %s", set.Volumes, set.ID, key, want)
	}
	return set.Volumes[i]
}

func (s site) awaitStatus(t *testing.T, what string, reached func(sb.Status) bool) (status sb.Status) {
	t.Helper()
	testbed.Await(t, what, func() (err error) {
		if status, err = testbed.Decode[sb.Status](s.operator, "controld backup status -o json"); err == nil && !reached(status) {
			err = fmt.Errorf("got %+v, the backup %+v and the verification %+v", status, status.Backup, status.Verify)
		}
		return err
	})
	return status
}

// awaitWarning waits until `controld status` has a warning whose message contains text.
func (s site) awaitWarning(t *testing.T, code health.Code, text string) {
	t.Helper()
	s.awaitHealth(t, fmt.Sprintf("the warning %s says %q", code, text), func(warnings []health.Warning) bool {
		return slices.ContainsFunc(warnings, func(w health.Warning) bool { return w.Code == code && strings.Contains(w.Message, text) })
	})
}

func (s site) awaitCleared(t *testing.T, codes ...health.Code) {
	t.Helper()
	s.awaitHealth(t, fmt.Sprint("there is none of the warnings ", codes), func(warnings []health.Warning) bool {
		return !slices.ContainsFunc(warnings, func(w health.Warning) bool { return slices.Contains(codes, w.Code) })
	})
}

func (s site) awaitHealth(t *testing.T, what string, reached func([]health.Warning) bool) {
	t.Helper()
	testbed.Await(t, what, func() error {
		status, err := s.operator.Status()
		if err == nil && !reached(status.Health) {
			err = fmt.Errorf("got %+v", status.Health)
		}
		return err
	})
}
