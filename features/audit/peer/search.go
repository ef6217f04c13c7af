package peer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/features/audit/logsearch"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// searchTimeout leaves time for the answer, because the API server ends a request after one minute.
const searchTimeout = 50 * time.Second

type searcher struct {
	name, path string
	peers      func() []hostclient.Host
	target     hostclient.TargetFunc
	// turn admits one search of the local log at a time, because each reads all of it.
	turn chan struct{}
}

func (s searcher) searchAll(ctx context.Context, q auditapi.Query) (auditapi.Result, error) {
	if err := q.Validate(); err != nil {
		return auditapi.Result{}, hostapi.WithStatus(http.StatusBadRequest, err)
	}
	answers := hostclient.FanOut(ctx, s.peers(), hostclient.Limits{Timeout: searchTimeout}, func(ctx context.Context, h hostclient.Host) (auditapi.Result, error) {
		if h.Self {
			return s.searchLocal(ctx, q)
		}
		return hostapi.Call(ctx, s.target(h), auditapi.LocalSearchRoute, q)
	})
	var results []auditapi.Result
	for _, answer := range answers {
		if answer.Err != nil {
			answer.Value = auditapi.Result{Logs: []auditapi.Log{{Peer: answer.Host.Name, Error: explain(answer.Err)}}}
		}
		results = append(results, answer.Value)
	}
	return logsearch.Merge(q.Limit, results...), nil
}

func explain(err error) string {
	if errors.Is(err, hostapi.ErrUnsupported) {
		return "its controld cannot search: finish the upgrade"
	}
	return err.Error()
}

func (s searcher) searchLocal(ctx context.Context, q auditapi.Query) (auditapi.Result, error) {
	if err := q.Validate(); err != nil {
		return auditapi.Result{}, hostapi.WithStatus(http.StatusBadRequest, err)
	}
	if s.path == "" || s.path == "none" || s.path == "-" {
		return auditapi.Result{}, fmt.Errorf("it writes no log file, because its auditLog is %q", s.path)
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return auditapi.Result{}, errors.New("it is busy with other searches: try again")
	}
	return logsearch.Search(ctx, s.name, s.path, q)
}
