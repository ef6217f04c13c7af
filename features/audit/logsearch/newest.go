package logsearch

import (
	"cmp"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/features/audit/auditapi"
)

// Merge combines the results of the same query from several peers.
func Merge(limit int, results ...auditapi.Result) auditapi.Result {
	all := newNewest(limit)
	var logs []auditapi.Log
	for _, result := range results {
		for _, request := range result.Requests {
			all.add(request)
		}
		all.more = all.more || result.More
		logs = append(logs, result.Logs...)
	}
	merged := all.result()
	merged.Logs = logs
	return merged
}

// newest keeps the newest requests of those that it gets in any order, and one record of each.
type newest struct {
	limit    int
	requests []auditapi.Request
	// more is set once a request has been dropped. Those before oldest then cannot be among the newest.
	more   bool
	oldest time.Time
}

func newNewest(limit int) *newest {
	return &newest{limit: cmp.Or(limit, auditapi.DefaultLimit), requests: []auditapi.Request{}}
}

func (n *newest) isTooOld(t time.Time) bool { return t.Before(n.oldest) }

func (n *newest) add(r auditapi.Request) {
	if n.requests = append(n.requests, r); len(n.requests) > 2*n.limit {
		n.trim()
	}
}

func (n *newest) trim() {
	// A stream has a record for its start and one for its end. The one with a status comes first, and is kept.
	slices.SortFunc(n.requests, func(a, b auditapi.Request) int { return cmp.Or(compareRequests(a, b), cmp.Compare(b.Code, a.Code)) })
	n.requests = slices.CompactFunc(n.requests, func(a, b auditapi.Request) bool { return compareRequests(a, b) == 0 })
	if extra := len(n.requests) - n.limit; extra > 0 {
		n.requests = slices.Delete(n.requests, 0, extra)
		n.more, n.oldest = true, n.requests[0].Time
	}
}

// compareRequests is 0 for two records of one request. The audit ID alone would not do, because a client can choose it.
func compareRequests(a, b auditapi.Request) int {
	if order := a.Time.Compare(b.Time); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(a.Peer, b.Peer), cmp.Compare(a.AuditID, b.AuditID), cmp.Compare(a.User, b.User), cmp.Compare(a.Verb, b.Verb),
		cmp.Compare(a.Object.Resource, b.Object.Resource), cmp.Compare(a.Object.Namespace, b.Object.Namespace), cmp.Compare(a.Object.Name, b.Object.Name))
}

func (n *newest) result() auditapi.Result {
	n.trim()
	return auditapi.Result{Requests: n.requests, More: n.more}
}
