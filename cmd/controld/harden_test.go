package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
)

func TestStatus_ListsExemptNamespacesWithoutWarning(t *testing.T) {
	st := peer.Status{Ready: true, Leader: "a"}
	st.Security = &peer.SecurityStatus{Settings: security.Settings{Profile: security.Standard}}
	before := len(problemMessages(st))
	st.Security.ExemptNamespaces = []string{"gpu", "logs"}
	var out strings.Builder
	if err := inspect.PrintStatus(&out, st); err != nil || !strings.Contains(out.String(), "root on the nodes: gpu, logs") || len(problemMessages(st)) != before {
		t.Errorf("got %q, %v and the warnings %v; want the namespaces and no new warning", out.String(), err, problemMessages(st))
	}
}

func TestAwaitSecurityRollout_OutlastsRestartAndNamesPendingHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want, start := security.Settings{Profile: security.Standard}, time.Now()
		status := func(context.Context) (peer.SecurityStatus, error) {
			switch elapsed := time.Since(start); {
			case elapsed < 5*time.Second:
				return peer.SecurityStatus{}, peer.ErrNotRunning
			case elapsed < time.Minute:
				return peer.SecurityStatus{Settings: want, Pending: []string{"node slow"}}, nil
			}
			return peer.SecurityStatus{Settings: want}, nil
		}
		short, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := awaitSecurityRollout(short, status, want, io.Discard); err == nil || !strings.Contains(err.Error(), "node slow") {
			t.Errorf("got %v, want a timeout that names the node", err)
		}
		if _, err := awaitSecurityRollout(t.Context(), status, want, io.Discard); err != nil {
			t.Errorf("got %v, want success", err)
		}
	})
}

func TestStatus_BlockedSecurityRolloutIsProblem(t *testing.T) {
	st := peer.Status{Ready: true, Leader: "a", Security: &peer.SecurityStatus{Pending: []string{"peer b (bad key)"}}}
	before := len(problemMessages(st))
	st.Security.Blocked = st.Security.Pending
	if got := problemMessages(st); len(got) != before+1 {
		t.Errorf("got the problems %v, want one for the blocked peer", got)
	}
}
