package netrules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"

	"golang.org/x/sys/unix"
)

// Read loads the table from the kernel. The next Commit adds the missing items and deletes the unreferenced ones.
func (l *IncrementalTable) Read() (err error) {
	const attempts = 20
	for range attempts {
		if err = l.readKernelState(); !errors.Is(err, errDumpInterrupted) && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EAGAIN) {
			break
		}
	}
	if l.cacheValid = err == nil; err != nil {
		return fmt.Errorf("read nf_tables table %s %s: %w", l.table.family.nftName(), l.table.name, err)
	}
	return nil
}

// Drifted reports whether another program has written to any table since Read or Verify. It costs one small request.
func (l *IncrementalTable) Drifted() (bool, error) {
	gen, err := l.table.conn.rulesetGeneration()
	if err != nil {
		return false, fmt.Errorf("get the nf_tables generation: %w", err)
	}
	return gen != l.expectedGeneration, nil
}

// Gone reports whether the table was deleted, flushed or replaced by a saved copy. It reads one chain.
func (l *IncrementalTable) Gone() (bool, error) {
	fingerprints, err := l.readRules(l.schema.Witness)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return false, fmt.Errorf("look up nf_tables table %s: %w", l.table.name, err)
	}
	return string(fingerprints[l.schema.Witness]) != l.chains.items[l.schema.Witness].desiredValue, nil
}

// assumeEmpty marks the table and all its items as absent from the kernel.
func (l *IncrementalTable) assumeEmpty() {
	l.schemaInstalled = false
	l.chains.assumeEmpty()
	for _, a := range l.elementsBySet {
		a.assumeEmpty()
	}
}

func (a *itemStore) assumeEmpty() {
	for _, it := range a.items {
		it.inKernel = false
		it.markDirty()
	}
}

func (a *itemStore) recordKernelValue(key, value []byte) (alreadyRecorded bool) {
	it := a.getOrCreateItem(key)
	alreadyRecorded = it.inKernel
	if it.inKernel = true; it.kernelValue != string(value) {
		it.kernelValue = string(value)
	}
	return alreadyRecorded
}

func (l *IncrementalTable) readKernelState() (err error) {
	l.assumeEmpty()
	l.firstWriteAfterRead = true
	l.reads++
	if l.expectedGeneration, err = l.table.conn.rulesetGeneration(); err != nil {
		return err
	}
	chains, matches, err := l.readSchema(l.table.conn.dump)
	if err != nil || !matches {
		return err
	}
	fingerprints, err := l.readRules("")
	if err != nil {
		return err
	}
	for _, name := range chains {
		l.chains.recordKernelValue([]byte(name), fingerprints[name])
	}
	for _, s := range l.schema.Sets {
		if s.Timed == 0 {
			if err := l.readElements(s); err != nil {
				return err
			}
		}
	}
	l.schemaInstalled = true
	return nil
}

// readSchema lists the table's chains. It also reports whether the table is active, has exactly the schema's sets, and
// has no hooks other than the schema's.
func (l *IncrementalTable) readSchema(dump func(uint16, Family, []byte, func([]byte)) error) (chains []string, matches bool, err error) {
	t := l.table
	err = dump(unix.NFT_MSG_GETTABLE, t.family, nil, func(b []byte) {
		if cstring(attributeAt(b, unix.NFTA_TABLE_NAME)) == t.name {
			matches = uint32Attribute(b, unix.NFTA_TABLE_FLAGS)&unix.NFT_TABLE_F_DORMANT == 0
		}
	})
	if err != nil || !matches {
		return nil, false, err
	}
	err = dump(unix.NFT_MSG_GETCHAIN, t.family, nil, func(b []byte) {
		if cstring(attributeAt(b, unix.NFTA_CHAIN_TABLE)) != t.name {
			return
		}
		name, hook := cstring(attributeAt(b, unix.NFTA_CHAIN_NAME)), attributeAt(b, unix.NFTA_CHAIN_HOOK)
		chains = append(chains, name)
		if want := l.schema.Chains[name].Hook; want != nil || hook != nil {
			have := Hook{cstring(attributeAt(b, unix.NFTA_CHAIN_TYPE)), uint32Attribute(hook, unix.NFTA_HOOK_HOOKNUM), int32(uint32Attribute(hook, unix.NFTA_HOOK_PRIORITY))}
			matches = matches && want != nil && *want == have && uint32Attribute(b, unix.NFTA_CHAIN_POLICY) == 1 // NF_ACCEPT
		}
	})
	if err != nil {
		return nil, false, err
	}
	want, have := map[string]setSignature{}, map[string]setSignature{}
	for _, s := range l.schema.Sets {
		want[s.Name] = s.signature()
	}
	var selector attrEncoder
	selector.str(unix.NFTA_SET_TABLE, t.name)
	err = dump(unix.NFT_MSG_GETSET, t.family, selector.b, func(b []byte) {
		have[cstring(attributeAt(b, unix.NFTA_SET_NAME))] = setSignature{uint32Attribute(b, unix.NFTA_SET_FLAGS), uint32Attribute(b, unix.NFTA_SET_KEY_TYPE), uint32Attribute(b, unix.NFTA_SET_DATA_TYPE)}
	})
	return chains, matches && maps.Equal(want, have), err
}

// dumpKernelObjects dumps objects of the table. It ignores interruptions by concurrent writes, because a long dump might otherwise
// never succeed. Drifted reports such writes afterwards.
func (l *IncrementalTable) dumpKernelObjects(msg uint16, selector attrEncoder, f func([]byte)) error {
	return l.table.conn.dumpIgnoringWrites(msg, l.table.family, selector.b, f)
}

// readRules returns the rule fingerprints of one chain, or of all chains if chain is empty.
func (l *IncrementalTable) readRules(chain string) (map[string][]byte, error) {
	var selector attrEncoder
	selector.str(unix.NFTA_RULE_TABLE, l.table.name)
	if chain != "" {
		selector.str(unix.NFTA_RULE_CHAIN, chain)
	}
	fingerprints := map[string][]byte{}
	return fingerprints, l.dumpKernelObjects(unix.NFT_MSG_GETRULE, selector, func(b []byte) {
		name := cstring(attributeAt(b, unix.NFTA_RULE_CHAIN))
		p, _ := parseFingerprint(attributeAt(b, unix.NFTA_RULE_USERDATA))
		fingerprints[name] = append(fingerprints[name], p[:]...)
	})
}

// readElements returns errDumpInterrupted if the dump repeats an element. The kernel resumes a dump by position, so a
// background resize of the set's hash table makes it repeat some elements and omit others, without any flag.
func (l *IncrementalTable) readElements(s SetType) error {
	a := l.elementsBySet[s.Name]
	repeated := false
	err := l.dumpKernelObjects(unix.NFT_MSG_GETSETELEM, l.elementSelector(s), func(b []byte) {
		s.forEachElement(b, func(key, value []byte) {
			if a.recordKernelValue(key, value) {
				repeated = true
			}
		})
	})
	if err == nil && repeated {
		return errDumpInterrupted
	}
	return err
}

func (l *IncrementalTable) elementSelector(s SetType) (selector attrEncoder) {
	selector.str(unix.NFTA_SET_ELEM_LIST_TABLE, l.table.name)
	selector.str(unix.NFTA_SET_ELEM_LIST_SET, s.Name)
	return selector
}

// forEachElement calls f for each element in a message from the kernel.
func (s *SetType) forEachElement(b []byte, f func(key, value []byte)) {
	forEachAttribute(attributeAt(b, unix.NFTA_SET_ELEM_LIST_ELEMENTS), func(_ uint16, e []byte) {
		var value []byte
		if s.Value != nil {
			value = attributeAt(e, unix.NFTA_SET_ELEM_DATA, unix.NFTA_DATA_VALUE)
		} else if s.Verdicts {
			value = []byte(cstring(attributeAt(e, unix.NFTA_SET_ELEM_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CHAIN)))
		} else if comment := attributeAt(e, unix.NFTA_SET_ELEM_USERDATA); len(comment) > 2 {
			value = comment[2 : len(comment)-1]
		}
		f(attributeAt(e, unix.NFTA_SET_ELEM_KEY, unix.NFTA_DATA_VALUE), value)
	})
}

func uint32Attribute(b []byte, typ uint16) uint32 {
	if data := attributeAt(b, typ); len(data) == 4 {
		return binary.BigEndian.Uint32(data)
	}
	return 0
}
