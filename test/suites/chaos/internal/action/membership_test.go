package action

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestReplaceMember_JoinsThroughThePeerThatStays(t *testing.T) {
	got := 0
	r := fakeRunner(func(host int, script string) (string, error) {
		if strings.Contains(script, "is-enabled") {
			return "", errors.New("disabled")
		}
		if strings.Contains(script, "controld token") {
			got = host
		}
		return "", nil
	})
	if err := r.replaceMember(t.Context(), 2, 1, 4); err != nil || got != 2 {
		t.Errorf("got a token of host %d and error %v, want one of host 2", got, err)
	}
}

func TestReplaceMember_DoesNotRepeatAFailureThatRemovedTheMember(t *testing.T) {
	for members, want := range map[string]string{
		`[{"name": "fh1"}, {"name": "fh2"}]`: "",
		`[{"name": "fh2"}]`:                  "although it removed the member",
	} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			r := fakeRunner(func(_ int, script string) (string, error) {
				if strings.Contains(script, "member replace") {
					if attempts++; attempts == 1 {
						return "", errors.New("exit status 1")
					}
				}
				return members, nil
			})
			expectError(t, members, r.replaceMember(t.Context(), 2, 1, 4), want)
		})
	}
}

func TestResetDaemon_RetriedOnlyAfterFaultOnItsHost(t *testing.T) {
	for impaired, want := range map[int]string{4: "", 3: "device is busy"} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			r := fakeRunner(func(int, string) (string, error) {
				if attempts++; attempts == 1 {
					return "", errors.New("device is busy")
				}
				return "", nil
			})
			r.recorder.WithHistory(func(h *history.History) {
				h.Steps = []history.Step{{Interval: history.Since(time.Now()), ImpairedHosts: []int{impaired}, Disruptive: true}}
			})
			expectError(t, "an accident on "+r.driver.Host(impaired), r.resetDaemon(t.Context(), 4, "noded"), want)
		})
	}
}
