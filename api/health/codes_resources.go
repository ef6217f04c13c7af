package health

// The codes of warnings about what a peer needs in order to serve and to lead.
var (
	ObjectsRefused = define(Definition{
		Code: "objects-refused", Severity: SeverityCritical,
		Title:    "The peers have no room for new objects",
		NextStep: "Stop the client that creates too many objects, and delete them. If all are needed, give the peers more memory.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#new-objects-are-refused",
	})
	PeerMemoryLow = define(Definition{
		Code: "peer-memory-low", Severity: SeverityWarning,
		Title:    "The peers' memory is nearly at its limit",
		NextStep: "Delete unneeded objects, or give the peers more memory.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#new-objects-are-refused",
	})
	PeerDiskSlow = define(Definition{
		Code: "peer-disk-slow", Severity: SeverityWarning,
		Title:    "A peer's disk is too slow for the Raft log",
		NextStep: "Check `dmesg` on that peer for disk errors, and look for a RAID rebuild or another workload that saturates the disk.",
		Page:     "store.md#disk-failures",
	})
	StandbyFailing = define(Definition{
		Code: "standby-failing", Severity: SeverityWarning,
		Title:    "A follower's standby scheduler is failing",
		NextStep: "Read `journalctl -u controld` on that peer. controld restarts the scheduler automatically, but a failover to that peer may take longer.",
	})
)
