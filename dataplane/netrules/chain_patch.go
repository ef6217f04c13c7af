package netrules

import (
	"slices"

	"golang.org/x/sys/unix"
)

// maxPatchOps bounds the operations of one patch, because the kernel searches the chain for each rule handle.
const maxPatchOps = 256

// arrangeRules returns a chain's rules and their fingerprints in the order in which to write them. Each interchangeable
// rule keeps the distance from the end that it has in current, the fingerprints in the kernel, and so keeps its Chance.
// Adding, removing or replacing one of these rules therefore needs at most one new rule.
func (d *diff) arrangeRules(c Chain, current []fingerprint) ([]Rule, []fingerprint) {
	fingerprints := make([]fingerprint, len(c.Rules))
	for i := range c.Rules {
		fingerprints[i] = c.Rules[i].fingerprint(&d.scratch, d.writer.family)
	}
	if c.Interchangeable == 0 || len(current) == 0 || slices.Equal(current, fingerprints) {
		return c.Rules, fingerprints
	}
	rules, first := slices.Clone(c.Rules), len(c.Rules)-c.Interchangeable
	positions := make(map[fingerprint]int, c.Interchangeable)
	for i := first; i < len(rules); i++ {
		fingerprints[i] = fingerprints[i].xorChance(c.Rules[i].Chance)
		positions[fingerprints[i]] = i
	}
	added := len(rules) - len(current)
	for i := max(first, added); i < len(rules); i++ {
		j, found := positions[current[i-added].xorChance(c.Rules[i].Chance)]
		if !found {
			continue
		}
		rules[i], rules[j] = rules[j], rules[i]
		fingerprints[i], fingerprints[j] = fingerprints[j], fingerprints[i]
		positions[fingerprints[i]], positions[fingerprints[j]] = i, j
	}
	for i := first; i < len(rules); i++ {
		rules[i].Chance = c.Rules[i].Chance
		fingerprints[i] = fingerprints[i].xorChance(c.Rules[i].Chance)
	}
	return rules, fingerprints
}

// patchChain adds the operations that turn a chain with the current fingerprints into the given rules, and leaves the
// common rules in place. It adds nothing and returns false if the chain should be rewritten instead.
func (d *diff) patchChain(owner string, key chainKey, current []fingerprint, rules []Rule, fingerprints []fingerprint) bool {
	common := commonRules(current, fingerprints)
	if 2*len(common) <= len(rules) || len(current)+len(rules)-2*len(common) > maxPatchOps {
		return false
	}
	handles, ok := d.writer.readHandles(key, current)
	if !ok {
		return false
	}
	// The extra pair stands for the end of the chain, which has no handle.
	common, handles = append(common, rulePair{len(current), len(rules)}), append(handles, 0)
	var next rulePair
	for _, kept := range common {
		for _, handle := range handles[next.current:kept.current] {
			d.chainRules = append(d.chainRules, op{verb: opDelRule, key: key, handle: handle, owner: owner})
		}
		for i := next.desired; i < kept.desired; i++ {
			d.addRule(owner, key, &rules[i], fingerprints[i], handles[kept.current])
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
