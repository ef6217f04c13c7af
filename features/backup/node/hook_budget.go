package node

import (
	"sync"
	"time"
)

// hookBudget limits how long the hooks of one namespace delay a backup on this node, however many pods it has.
type hookBudget struct {
	mu    sync.Mutex
	set   string
	spent map[string]time.Duration // by namespace
}

func (b *hookBudget) charge(set, namespace string, d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.spent == nil || b.set != set {
		b.set, b.spent = set, map[string]time.Duration{}
	}
	b.spent[namespace] += d
}

func (b *hookBudget) isSpent(set, namespace string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.set == set && b.spent[namespace] >= maxHookTimeout
}
