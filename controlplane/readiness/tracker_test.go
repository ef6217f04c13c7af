package readiness

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestWaitReason_StoreBeforeAPI(t *testing.T) {
	leader, api := errors.New("no leader is known"), errors.New("checks fail: etcd")
	for _, c := range []struct {
		store, api error
		want       string
	}{
		{nil, nil, ""},
		{nil, api, "the Kubernetes API: checks fail: etcd"},
		{leader, api, "the store: no leader is known"},
	} {
		if got := waitReason(c.store, c.api); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestSetWaiting_LogsOnlyMajorChanges(t *testing.T) {
	var out bytes.Buffer
	tracker := &Tracker{log: slog.New(slog.NewTextHandler(&out, nil))}
	for _, what := range []string{
		"the Kubernetes API: checks fail: a, b", "the Kubernetes API: checks fail: b", "", "",
		"the store: no leader is known", "the Kubernetes API: checks fail: b", "",
	} {
		tracker.SetWaiting(what)
	}
	if n := strings.Count(out.String(), "\n"); n != 5 {
		t.Errorf("got %d lines, want 5:\n%s", n, &out)
	}
}
