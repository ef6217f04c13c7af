package nodefeed

// NeedsPolling reports whether the node's peer sends no settings, because it runs an earlier release or denies the feed.
func (r *Receiver) NeedsPolling() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.legacyPeer
}

// SetPolled stores settings from the routes of earlier releases. It ignores them if the peer sends settings, because they
// may be older than those.
func (r *Receiver) SetPolled(settings Settings) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.legacyPeer {
		r.store(settings, 0)
	}
}

func (r *Receiver) setLegacyPeer(legacy bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.legacyPeer = legacy; legacy {
		r.ready = false
		r.digest = 0 // A poll may change the settings while the next request is on its way.
	}
}
