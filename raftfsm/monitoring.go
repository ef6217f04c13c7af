package raftfsm

import "github.com/prometheus/client_golang/prometheus"

// LeaderChanged returns a channel that is closed when the result of Leader may have changed.
func (n *Node) LeaderChanged() <-chan struct{} { return n.lead.current().changed }

// FsyncDurations returns the histogram of the seconds that appending to the log takes, including the fsync.
func (n *Node) FsyncDurations() prometheus.Metric { return n.env.metrics.fsync }
