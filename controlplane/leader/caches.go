package leader

import "k8s.io/client-go/informers"

// Caches returns the informers of the controllers, or nil unless this peer leads and has started them.
func (r *Runner) Caches() informers.SharedInformerFactory {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.term == nil {
		return nil
	}
	return r.term.caches
}
