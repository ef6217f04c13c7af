package alive

// Isolated reports whether all monitored hosts that once replied have stopped replying. Either they are all down, or
// this host is partitioned, possibly by its own firewall. It stays true for a few seconds after a network partition
// heals, but becomes false as soon as a blocking local firewall rule is removed.
func (w *Watch) Isolated() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.table.noRepliesSince.IsZero()
}

// Returning reports whether a node's host answers pings again but does not count as alive yet.
func (w *Watch) Returning(node string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.table.hosts[w.addrByNodeName[node]]
	return h != nil && !h.repliesResumedAt.IsZero()
}
