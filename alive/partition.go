package alive

// Isolated reports whether none of the hosts that this one watches counts as alive, although some did. Either they are
// all down, or this host is cut off, which its own firewall can do too.
// It stays true for some seconds after a partition of the network has ended, and ends at once with a firewall rule.
func (w *Watch) Isolated() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.table.noRepliesSince.IsZero()
}

// Returning reports whether a node's host answers pings again but does not count as alive yet.
func (w *Watch) Returning(node string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.table.hosts[w.addrs[node]]
	return h != nil && !h.returnedAt.IsZero()
}
