package health

import "time"

// The thresholds of the conditions that several phases check.
const (
	// PeerRequiredBytes is the free space below which a store is not started: raft-wal preallocates segments of 64 MiB,
	// and a snapshot needs room beside the log.
	PeerRequiredBytes = 512 << 20
	// PeerRecommendedBytes leaves room for a bundle above the 2 GiB that the supply keeps free.
	PeerRecommendedBytes = 4 << 30
	NodeRecommendedBytes = 1 << 30
	// A file system is full if it has less than MinFreePercent and also less than the absolute minimum free.
	MinFreePercent = 5
	MinFreeBytes   = 1 << 30
	MinFreeInodes  = 1000

	// PeerRecommendedFsync applies to an idle disk, and PeerMaxFsync to one in use. They are low because every write
	// waits for an fsync on a quorum of the peers.
	PeerRecommendedFsync = 10 * time.Millisecond
	PeerMaxFsync         = 50 * time.Millisecond
	// NodeMaxFsync is the latency from which pods start noticeably later, because containerd syncs for each step.
	NodeMaxFsync = 100 * time.Millisecond

	// MaxJoinClockOffset keeps certificates and tokens valid on a host that does not follow the cluster's time yet.
	MaxJoinClockOffset = time.Minute
	MaxClockOffset     = 2 * time.Second
)
