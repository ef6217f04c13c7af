package netrules

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sys/unix"
)

// kernelState is the part of the kernel's rule set that a Writer reads.
type kernelState struct {
	generation uint32
	tables     map[string]bool
	chains     map[chainKey]*kernelChain
}

type kernelChain struct {
	isBaseChain     bool // the chain is attached to a hook
	hasAcceptPolicy bool // the chain's policy is ACCEPT
	rules           []kernelRule
}

type kernelRule struct {
	handle               uint64
	hash                 fingerprint // zero for another program's rule
	jumpTarget           string      // the chain it jumps to; set only by listRules
	unconditionalVerdict Verb        // the verdict of a rule without conditions; set only by listRules
}

// readChains lists the chains of the tables nat and filter, without their rules.
func (w *Writer) readChains() (*kernelState, error) {
	k := &kernelState{tables: map[string]bool{}, chains: map[chainKey]*kernelChain{}}
	var err error
	if k.generation, err = w.conn.rulesetGeneration(); err != nil {
		return nil, err
	}
	objects := 0 // the number of chains and sets in both tables
	for _, table := range []string{"nat", "filter"} {
		var sel attrEncoder
		sel.str(unix.NFTA_TABLE_NAME, table)
		k.tables[table], err = w.conn.get(unix.NFT_MSG_GETTABLE, w.family, sel.b, func(b []byte) {
			objects += int(uint32Attribute(b, unix.NFTA_TABLE_USE))
		})
		if err != nil {
			return nil, err
		}
	}
	// One dump lists the chains of all tables, so a change to another table can make it skip a chain.
	for range 5 {
		if err := w.conn.dump(unix.NFT_MSG_GETCHAIN, w.family, nil, k.addChain); !errors.Is(err, errDumpInterrupted) {
			return k, err
		}
		if len(k.chains) >= objects {
			break
		}
	}
	// A skipped chain of a plan is merely rewritten, but these chains would get duplicate rules.
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(builtinChains)), maps.Keys(w.sharedChains)) {
		if _, err := w.conn.getChain(w.family, key, k.addChain); err != nil {
			return nil, err
		}
	}
	return k, nil
}

func (k *kernelState) addChain(b []byte) {
	if key := parseChainKey(b); k.tables[key.table] {
		k.chains[key] = &kernelChain{isBaseChain: attributeAt(b, unix.NFTA_CHAIN_HOOK) != nil,
			hasAcceptPolicy: uint32Attribute(b, unix.NFTA_CHAIN_POLICY) == 1} // NF_ACCEPT
	}
}

func parseChainKey(b []byte) chainKey {
	return chainKey{cstring(attributeAt(b, unix.NFTA_CHAIN_TABLE)), cstring(attributeAt(b, unix.NFTA_CHAIN_NAME))}
}

// readForSync lists the chains, and the rules of the chains that the Base names.
func (w *Writer) readForSync() (*kernelState, error) {
	k, err := w.readChains()
	if err != nil {
		return nil, err
	}
	for key, c := range k.chains {
		if !c.isBaseChain && !w.sharedChains[key] && !w.isFixedChain(key) {
			continue
		}
		if c.rules, err = w.conn.listFingerprints(w.family, key); err != nil {
			return nil, err
		}
		c.rules = withoutRepeats(c.rules)
	}
	return k, nil
}

// readPlanChains caches the rules of those chains of a plan that exist. Reading chain by chain takes linear time. A dump
// of a whole table takes quadratic time, because the kernel restarts its walk for every datagram.
func (w *Writer) readPlanChains(p *Plan) error {
	for _, c := range p.Chains {
		key := chainKey{c.Table, c.Name}
		if cached := w.cachedChains[key]; cached != nil {
			rules, err := w.conn.listFingerprints(w.family, key)
			if err != nil {
				return err
			}
			cached.fingerprints = fingerprintsOf(rules)
		}
	}
	return nil
}

// readForCleanup lists the chains, and the rules of other programs' chains that could jump to the Writer's.
func (w *Writer) readForCleanup() (*kernelState, error) {
	k, err := w.readChains()
	if err != nil {
		return nil, err
	}
	hasOwnChains := map[string]bool{}
	for key := range k.chains {
		if w.ownsChain(key) {
			hasOwnChains[key.table] = true
		}
	}
	for key, c := range k.chains {
		if !c.isBaseChain && (w.ownsChain(key) || !hasOwnChains[key.table]) {
			continue
		}
		if c.rules, err = w.conn.listRules(w.family, key); err != nil && !errors.Is(err, errDumpInterrupted) {
			return nil, err
		}
		c.rules = withoutRepeats(c.rules)
	}
	return k, nil
}

// withoutRepeats removes the rules that a dump repeated because of a concurrent insertion.
func withoutRepeats(rules []kernelRule) []kernelRule {
	seen := make(map[uint64]bool, len(rules))
	return slices.DeleteFunc(rules, func(r kernelRule) bool {
		repeated := seen[r.handle]
		seen[r.handle] = true
		return repeated
	})
}

func fingerprintsOf(rules []kernelRule) []fingerprint {
	out := make([]fingerprint, len(rules))
	for i, r := range rules {
		out[i] = r.hash
	}
	return out
}

// parseRule returns a rule's handle and fingerprint.
func parseRule(b []byte) (r kernelRule) {
	forEachAttribute(b, func(typ uint16, data []byte) {
		switch typ {
		case unix.NFTA_RULE_HANDLE:
			r.handle = parseHandle(data)
		case unix.NFTA_RULE_USERDATA:
			r.hash, _ = parseFingerprint(data)
		}
	})
	return r
}

func parseHandle(data []byte) uint64 {
	if len(data) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(data)
}

// jumpTarget returns the chain that a rule jumps to, if any.
func jumpTarget(exprs []byte) (chain string) {
	forEachAttribute(exprs, func(_ uint16, elem []byte) {
		var name string
		forEachAttribute(elem, func(typ uint16, data []byte) {
			switch {
			case typ == unix.NFTA_EXPR_NAME:
				name = cstring(data)
			case typ == unix.NFTA_EXPR_DATA && name == "immediate":
				forEachAttribute(data, func(typ uint16, data []byte) {
					if typ != unix.NFTA_IMMEDIATE_DATA {
						return
					}
					forEachAttribute(data, func(typ uint16, data []byte) {
						if typ != unix.NFTA_DATA_VERDICT {
							return
						}
						forEachAttribute(data, func(typ uint16, data []byte) {
							if typ == unix.NFTA_VERDICT_CHAIN {
								chain = cstring(data)
							}
						})
					})
				})
			}
		})
	})
	return chain
}
