package action

import (
	"errors"
	"strings"
	"testing"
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
