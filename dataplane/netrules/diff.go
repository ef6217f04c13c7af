package netrules

import (
	"slices"
)

// opVerb is the kind of an op.
type opVerb uint8

const (
	opNewTable opVerb = iota
	opNewBaseChain
	opNewChain
	opAppend
	opInsert
	opFlush
	opDelRule
	opDelChain
	opDelTable
)

// op is one change of the kernel's tables.
type op struct {
	verb       opVerb
	key        chainKey
	rule       encodedRule // opAppend, opInsert
	handle     uint64      // opDelRule: the rule to delete; opInsert: the rule to insert before, or 0 for the head
	owner      string
	needHandle bool // request the new rule's handle from the kernel
	describe   func() string
}

// diff collects the operations that turn the kernel's state into the desired state. Their order keeps traffic flowing
// at every step: new chains, their rules, the rules that jump to them, and finally removals.
type diff struct {
	writer                                                *Writer
	tables, chains, chainRules, addEntries, deleteEntries []op
	flushes, deletions                                    []op
	releasedChains                                        []chainKey
	desiredChains                                         map[chainKey]bool
	releasedEntries                                       []sharedChainRuleRef
	addedRules                                            int // the net change of the number of rules
	scratch                                               attrEncoder
	onCommit                                              []func() // updates of the Writer's cache, run after a successful write
	cachedChains                                          map[chainKey]*cachedChain
}

func newDiff(w *Writer) *diff {
	return &diff{writer: w, desiredChains: map[chainKey]bool{}, cachedChains: w.cachedChains}
}

func (d *diff) ops() []op {
	return slices.Concat(d.tables, d.chains, d.chainRules, d.addEntries, d.deleteEntries, d.flushes, d.deletions)
}

// ensureChain adds the operations that give a chain exactly these rules.
func (d *diff) ensureChain(owner string, c Chain) {
	key := chainKey{c.Table, c.Name}
	d.desiredChains[key] = true
	var current []fingerprint
	h := d.cachedChains[key]
	if h != nil {
		current = h.fingerprints
	}
	desired := d.arrangeChain(c, current)
	fingerprints := desired.fingerprints
	if h == nil {
		d.chains = append(d.chains, op{verb: opNewChain, key: key, owner: owner})
	} else if slices.Equal(current, fingerprints) {
		return
	}
	d.addedRules += len(fingerprints) - len(current)
	d.onCommit = append(d.onCommit, func() { d.writer.cachedChains[key] = &cachedChain{fingerprints: fingerprints} })
	if h != nil && c.Interchangeable > 0 && d.patchChain(owner, current, &desired) {
		return
	}
	// A new chain is flushed too, because creating it also succeeds if it exists and has rules.
	d.chainRules = append(d.chainRules, op{verb: opFlush, key: key, owner: owner})
	for i := range fingerprints {
		d.addRule(owner, &desired, i, 0)
	}
}

// addRule adds the rule at a position of c, before the rule with the given handle, or at the end if the handle is 0.
func (d *diff) addRule(owner string, c *arrangedChain, position int, before uint64) {
	r, hash := c.rule(position), c.fingerprints[position]
	verb := opInsert
	if before == 0 {
		verb = opAppend
	}
	d.chainRules = append(d.chainRules, op{verb: verb, key: c.key, rule: r.encodeWith(&d.scratch, d.writer.family, hash), handle: before,
		owner: owner, describe: func() string { return r.String() }}) // A method value would copy the rule.
}

// setPlan adds the operations that install an owner's plan in place of its previous one.
func (d *diff) setPlan(owner string, p *Plan) {
	next := &ownerState{}
	for _, c := range p.Chains {
		d.ensureChain(owner, c)
		next.chains = append(next.chains, chainKey{c.Table, c.Name})
	}
	for _, e := range p.Shared {
		key := chainKey{e.Table, e.Chain}
		ref := sharedChainRuleRef{key, e.Rule.fingerprint(&d.scratch, d.writer.family)}
		if slices.Contains(next.sharedChainRules, ref) {
			continue
		}
		next.sharedChainRules = append(next.sharedChainRules, ref)
		owners, known := d.writer.entryOwners[ref]
		d.writer.entryOwners[ref] = owners + 1
		if h := d.cachedChains[key]; !known && (h == nil || h.handles[ref.hash] == 0) {
			d.addedRules++
			d.addEntries = append(d.addEntries, op{verb: opInsert, key: key, rule: e.Rule.encodeWith(&d.scratch, d.writer.family, ref.hash), owner: owner, needHandle: true, describe: e.Rule.String})
		}
	}
	d.removePlan(owner)
	d.writer.appliedByOwner[owner] = next
}

// removePlan releases an owner's chains and shared entries for dropReleased. Like setPlan, it updates the Writer's
// record of owners before the write, because a failed write invalidates the whole cache.
func (d *diff) removePlan(owner string) {
	previous := d.writer.appliedByOwner[owner]
	if previous == nil {
		return
	}
	delete(d.writer.appliedByOwner, owner)
	for _, ref := range previous.sharedChainRules {
		d.writer.entryOwners[ref]--
	}
	d.releasedEntries = append(d.releasedEntries, previous.sharedChainRules...)
	d.releasedChains = append(d.releasedChains, previous.chains...)
}

// dropChain removes an owned chain. The rules that jump to it must be removed in the same transaction.
func (d *diff) dropChain(key chainKey) {
	d.flushes = append(d.flushes, op{verb: opFlush, key: key})
	d.deletions = append(d.deletions, op{verb: opDelChain, key: key})
	d.onCommit = append(d.onCommit, func() { delete(d.writer.cachedChains, key) })
}

// dropReleased removes the released entries and chains that no plan uses any more.
func (d *diff) dropReleased() {
	for _, ref := range d.releasedEntries {
		if d.writer.entryOwners[ref] > 0 {
			continue
		}
		delete(d.writer.entryOwners, ref)
		if h := d.cachedChains[ref.key]; h != nil && h.handles[ref.hash] != 0 {
			d.addedRules--
			d.deleteEntries = append(d.deleteEntries, op{verb: opDelRule, key: ref.key, handle: h.handles[ref.hash]})
			delete(h.handles, ref.hash)
		}
	}
	for _, key := range d.releasedChains {
		if !d.desiredChains[key] && d.cachedChains[key] != nil {
			d.desiredChains[key] = true // avoids deleting the chain twice
			d.addedRules -= len(d.cachedChains[key].fingerprints)
			d.dropChain(key)
		}
	}
}

// builtinChains are iptables' built-in chains that a Base may jump from, with hook number, priority and type as iptables-nft
// creates them (NF_INET_* and NF_IP_PRI_*).
var builtinChains = map[chainKey]struct {
	typ      string
	hook     uint32
	priority int32
}{
	{"nat", "PREROUTING"}:  {"nat", 0, -100},
	{"nat", "INPUT"}:       {"nat", 1, 100},
	{"nat", "OUTPUT"}:      {"nat", 3, -100},
	{"nat", "POSTROUTING"}: {"nat", 4, 100},
	{"filter", "INPUT"}:    {"filter", 1, 0},
	{"filter", "FORWARD"}:  {"filter", 2, 0},
	{"filter", "OUTPUT"}:   {"filter", 3, 0},
}

// adoptKernelChains caches the owned chains that exist in the kernel, and adds the operations that install the Base.
func (d *diff) adoptKernelChains(k *kernelState) {
	w := d.writer
	for key, c := range k.chains {
		if !w.ownsChain(key) || c.isBaseChain {
			continue
		}
		h := &cachedChain{fingerprints: fingerprintsOf(c.rules)}
		if w.sharedChains[key] {
			h.handles = map[fingerprint]uint64{}
		}
		d.cachedChains[key] = h
	}
	for _, t := range []string{"nat", "filter"} {
		if !k.tables[t] {
			d.tables = append(d.tables, op{verb: opNewTable, key: chainKey{table: t}})
		}
	}
	for _, c := range w.base.Chains {
		d.ensureChain("", c)
	}
	for _, c := range w.base.Shared {
		d.adoptSharedChain(k, c)
	}
	hooked := map[chainKey]bool{}
	for _, j := range slices.Backward(w.base.Jumps) { // in reverse, because each is inserted at the head
		key := chainKey{j.Table, j.Chain}
		c := k.chains[key]
		if c == nil && !hooked[key] {
			d.tables = append(d.tables, op{verb: opNewBaseChain, key: key})
			hooked[key] = true
		}
		enc := j.Rule.encode(w.family)
		found := false
		if c != nil {
			for _, r := range c.rules {
				if r.hash != enc.hash {
					continue
				}
				if found { // a duplicate
					d.deleteEntries = append(d.deleteEntries, op{verb: opDelRule, key: key, handle: r.handle})
				}
				found = true
			}
		}
		if !found {
			d.addEntries = append(d.addEntries, op{verb: opInsert, key: key, rule: enc, describe: j.Rule.String})
		}
	}
}

// adoptSharedChain caches the entries of a shared chain and repairs its fixed trailing rules. prune later removes the
// entries that no plan uses.
func (d *diff) adoptSharedChain(k *kernelState, c Chain) {
	key := chainKey{c.Table, c.Name}
	d.desiredChains[key] = true
	h := d.cachedChains[key]
	if h == nil {
		d.chains = append(d.chains, op{verb: opNewChain, key: key})
		h = &cachedChain{handles: map[fingerprint]uint64{}}
		d.cachedChains[key] = h
	}
	var rules []kernelRule
	if kc := k.chains[key]; kc != nil {
		rules = kc.rules
	}
	n := len(rules) - len(c.Rules)
	tailMatches := n >= 0
	h.fingerprints = nil
	enc := make([]encodedRule, len(c.Rules))
	for i := range c.Rules {
		enc[i] = c.Rules[i].encode(d.writer.family)
		h.fingerprints = append(h.fingerprints, enc[i].hash)
		tailMatches = tailMatches && rules[n+i].hash == enc[i].hash
	}
	if tailMatches {
		rules = rules[:n]
	} else {
		for i := range enc {
			d.chainRules = append(d.chainRules, op{verb: opAppend, key: key, rule: enc[i], describe: c.Rules[i].String})
		}
	}
	for _, r := range rules {
		if r.hash == (fingerprint{}) || h.handles[r.hash] != 0 || (!tailMatches && slices.ContainsFunc(enc, func(e encodedRule) bool { return e.hash == r.hash })) {
			d.deleteEntries = append(d.deleteEntries, op{verb: opDelRule, key: key, handle: r.handle})
			continue
		}
		h.handles[r.hash] = r.handle
	}
}

// pruneUnusedChainsAndRules removes the owned chains and shared entries that this diff does not use.
func (d *diff) pruneUnusedChainsAndRules() {
	for key, h := range d.cachedChains {
		if !d.desiredChains[key] {
			d.dropChain(key)
			continue
		}
		for hash, handle := range h.handles {
			if d.writer.entryOwners[sharedChainRuleRef{key, hash}] == 0 {
				d.deleteEntries = append(d.deleteEntries, op{verb: opDelRule, key: key, handle: handle})
				delete(h.handles, hash)
			}
		}
	}
}

// removeAll removes all chains and jumps that the Writer owns.
func (d *diff) removeAll(k *kernelState) {
	jumps := map[fingerprint]bool{}
	for _, j := range d.writer.base.Jumps {
		r := j.Rule
		jumps[r.encode(d.writer.family).hash] = true
	}
	inUse := map[string]bool{} // tables that other programs still use
	for key, c := range k.chains {
		if d.writer.ownsChain(key) && !c.isBaseChain {
			d.flushes = append(d.flushes, op{verb: opFlush, key: key})
			d.deletions = append(d.deletions, op{verb: opDelChain, key: key})
			continue
		}
		ours := 0
		for _, r := range c.rules {
			if jumps[r.hash] || (r.jumpTarget != "" && d.writer.ownsChain(chainKey{key.table, r.jumpTarget})) {
				d.deleteEntries = append(d.deleteEntries, op{verb: opDelRule, key: key, handle: r.handle})
				ours++
			}
		}
		if ours < len(c.rules) || !c.isBaseChain || !c.hasAcceptPolicy {
			inUse[key.table] = true
		}
	}
	for _, t := range []string{"nat", "filter"} {
		touched := slices.ContainsFunc(d.ops(), func(o op) bool { return o.key.table == t })
		if k.tables[t] && touched && !inUse[t] {
			d.deletions = append(d.deletions, op{verb: opDelTable, key: chainKey{table: t}})
		}
	}
}
