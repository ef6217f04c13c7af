package netrules

import (
	"encoding/binary"
	"errors"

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
	jumpTarget           string      // the chain it jumps to
	unconditionalVerdict Verb        // the verdict of a rule without conditions; not set by a full read
}

// dumpKernelObjects dumps objects and ignores interruptions. The kernel flags a dump as interrupted when any table changes, so a
// long dump might otherwise never succeed. If the listed table changed, objects may be missing or duplicated. The
// generation has then advanced, and the next read corrects the result.
func (w *Writer) dumpKernelObjects(msg uint16, attrs []byte, f func([]byte)) error {
	if err := w.conn.dump(msg, w.family, attrs, f); !errors.Is(err, errDumpInterrupted) {
		return err
	}
	return nil
}

// readKernelState lists tables nat and filter.
func (w *Writer) readKernelState() (*kernelState, error) {
	k := &kernelState{tables: map[string]bool{}, chains: map[chainKey]*kernelChain{}}
	var err error
	if k.generation, err = w.conn.rulesetGeneration(); err != nil {
		return nil, err
	}
	err = w.dumpKernelObjects(unix.NFT_MSG_GETTABLE, nil, func(b []byte) {
		forEachAttribute(b, func(typ uint16, data []byte) {
			if typ == unix.NFTA_TABLE_NAME {
				k.tables[cstring(data)] = true
			}
		})
	})
	if err != nil {
		return nil, err
	}
	err = w.dumpKernelObjects(unix.NFT_MSG_GETCHAIN, nil, func(b []byte) {
		var key chainKey
		c := &kernelChain{hasAcceptPolicy: true}
		forEachAttribute(b, func(typ uint16, data []byte) {
			switch typ {
			case unix.NFTA_CHAIN_TABLE:
				key.table = cstring(data)
			case unix.NFTA_CHAIN_NAME:
				key.name = cstring(data)
			case unix.NFTA_CHAIN_HOOK:
				c.isBaseChain = true
			case unix.NFTA_CHAIN_POLICY:
				c.hasAcceptPolicy = len(data) == 4 && binary.BigEndian.Uint32(data) == 1
			}
		})
		k.chains[key] = c
	})
	if err != nil {
		return nil, err
	}
	for _, t := range []string{"nat", "filter"} {
		if !k.tables[t] {
			continue
		}
		var sel attrEncoder
		sel.str(unix.NFTA_RULE_TABLE, t)
		seen := map[uint64]bool{}
		err := w.dumpKernelObjects(unix.NFT_MSG_GETRULE, sel.b, func(b []byte) {
			if key, r := parseRule(b); !seen[r.handle] {
				seen[r.handle] = true
				k.addRule(key, r)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return k, nil
}

func (k *kernelState) addRule(key chainKey, r kernelRule) {
	c := k.chains[key]
	if c == nil { // One dump lists the chains of all tables, so a change to another table can make it skip a chain.
		_, base := builtinChains[key]
		c = &kernelChain{isBaseChain: base}
		k.chains[key] = c
	}
	c.rules = append(c.rules, r)
}

func parseRule(b []byte) (key chainKey, r kernelRule) {
	forEachAttribute(b, func(typ uint16, data []byte) {
		switch typ {
		case unix.NFTA_RULE_TABLE:
			key.table = cstring(data)
		case unix.NFTA_RULE_CHAIN:
			key.name = cstring(data)
		case unix.NFTA_RULE_HANDLE:
			r.handle = parseHandle(data)
		case unix.NFTA_RULE_USERDATA:
			r.hash, _ = parseFingerprint(data)
		case unix.NFTA_RULE_EXPRESSIONS:
			r.jumpTarget = jumpTarget(data)
		}
	})
	return key, r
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
