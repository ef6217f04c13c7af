// Package podlogsapi defines the search of the logs of living and ended containers, and its client.
//
// An answer is one page of records in time order, which Query.LimitBytes bounds. To read on, repeat the query with From
// set to Summary.Next. To follow a log, poll with Since. Records can arrive late by the nodes' clock differences, so a
// poller lets its queries overlap, and drops the records that it already has.
package podlogsapi

import (
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// SearchRoute searches all nodes. A RoleBinding cannot grant a non-resource URL, so all authenticated users reach the
// handler, which requires `get pods/log`. Call it with Search.
var SearchRoute = hostapi.Define[Query, hostapi.Raw](hostapi.Spec{
	Method: "GET", Path: "/tripod/v1/pod-logs", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized,
})

// FollowWindow is how far FollowRoute looks back.
const FollowWindow = 10 * time.Minute

// FollowRoute is SearchRoute for a poller, and returns only the records of the last FollowWindow. The built-in audit
// policies omit it, so it requires the ticket of a search, which they record. Call it with Follow.
var FollowRoute = hostapi.Define[Query, hostapi.Raw](hostapi.Spec{
	Method: "GET", Path: "/tripod/v1/recent-pod-logs", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized,
})
