package netrules

import (
	"slices"

	"golang.org/x/sys/unix"
)

// maxPatchOps bounds the operations of one patch, because the kernel searches the chain for each rule handle.
const maxPatchOps = 256

// arrangedChain is a chain's rules in the order in which they are written.
type arrangedChain struct {
	key          chainKey
	planned      []Rule
	order        []int         // for each position, an index into planned
	fingerprints []fingerprint // for each position
}

// rule returns the rule at a position.
func (a *arrangedChain) rule(position int) *Rule {
	if a.order[position] == position {
		return &a.planned[position]
	}
	moved := a.planned[a.order[position]]
	moved.Chance = a.planned[position].Chance
	return &moved
}

// arrangeChain orders a chain's rules to resemble current, the fingerprints in the kernel. Each interchangeable rule keeps
// its distance from the end, and so its Chance. Adding, removing or replacing one therefore needs at most one new rule.
func (d *diff) arrangeChain(c Chain, current []fingerprint) arrangedChain {
	order, fingerprints := make([]int, len(c.Rules)), make([]fingerprint, len(c.Rules))
	for i := range c.Rules {
		order[i], fingerprints[i] = i, c.Rules[i].fingerprint(&d.scratch, d.writer.family)
	}
	a := arrangedChain{chainKey{c.Table, c.Name}, c.Rules, order, fingerprints}
	if c.Interchangeable == 0 || len(current) == 0 || slices.Equal(current, fingerprints) {
		return a
	}
	first, positions := len(order)-c.Interchangeable, make(map[fingerprint]int, c.Interchangeable)
	for i := first; i < len(order); i++ {
		fingerprints[i] = fingerprints[i].xorChance(c.Rules[i].Chance)
		positions[fingerprints[i]] = i
	}
	added := len(order) - len(current)
	for i := max(first, added); i < len(order); i++ {
		j, found := positions[current[i-added].xorChance(c.Rules[i].Chance)]
		if !found {
			continue
		}
		order[i], order[j] = order[j], order[i]
		fingerprints[i], fingerprints[j] = fingerprints[j], fingerprints[i]
		positions[fingerprints[i]], positions[fingerprints[j]] = i, j
	}
	for i := first; i < len(order); i++ {
		fingerprints[i] = fingerprints[i].xorChance(c.Rules[i].Chance)
	}
	return a
}

// patchChain adds the operations that turn a chain with the current fingerprints into the desired one, and leaves the
// common rules in place. It adds nothing and returns false if the chain should be rewritten instead.
func (d *diff) patchChain(owner string, current []fingerprint, desired *arrangedChain) bool {
	key, length, common := desired.key, len(desired.order), commonRules(current, desired.fingerprints)
	if 2*len(common) <= length || len(current)+length-2*len(common) > maxPatchOps {
		return false
	}
	handles, ok := d.writer.readHandles(key, current)
	if !ok {
		return false
	}
	// The extra pair stands for the end of the chain, which has no handle.
	common, handles = append(common, rulePair{len(current), length}), append(handles, 0)
	var next rulePair
	for _, kept := range common {
		for _, handle := range handles[next.current:kept.current] {
			d.chainRules = append(d.chainRules, op{verb: opDelRule, key: key, handle: handle, owner: owner})
		}
		for i := next.desired; i < kept.desired; i++ {
			d.addRule(owner, desired, i, handles[kept.current])
		}
		next = rulePair{kept.current + 1, kept.desired + 1}
	}
	return true
}

// rulePair is the position of one rule in the current chain and in the desired chain.
type rulePair struct{ current, desired int }

// commonRules returns a common subsequence of two chains. It is the longest one unless rules have changed their order.
func commonRules(current, desired []fingerprint) []rulePair {
	positions := make(map[fingerprint]int, len(desired))
	for i, hash := range desired {
		positions[hash] = i
	}
	common, next := make([]rulePair, 0, len(desired)+1), 0
	for i, hash := range current {
		if j, found := positions[hash]; found && j >= next {
			common, next = append(common, rulePair{i, j}), j+1
		}
	}
	return common
}

// readHandles returns the handles of a chain's rules. It returns false if the chain cannot be read consistently or does
// not have the expected fingerprints. Handles are not cached, because other programs can replace the rules at any time.
func (w *Writer) readHandles(key chainKey, expected []fingerprint) (handles []uint64, ok bool) {
	handles, ok = make([]uint64, 0, len(expected)+1), true
	err := w.conn.dump(unix.NFT_MSG_GETRULE, w.family, key.ruleSelector().b, func(b []byte) {
		r := parseRule(b)
		ok = ok && len(handles) < len(expected) && r.hash == expected[len(handles)]
		handles = append(handles, r.handle)
	})
	return handles, err == nil && ok && len(handles) == len(expected)
}
