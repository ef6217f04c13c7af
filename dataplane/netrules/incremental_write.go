package netrules

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// write sends the dirty items that differ from the kernel's state.
func (l *IncrementalTable) write() error {
	t := l.table
	tx := t.conn.beginTransaction(0)
	if !l.schemaInstalled {
		t.tableOp(tx, unix.NFT_MSG_NEWTABLE)
		t.tableOp(tx, unix.NFT_MSG_DELTABLE) // created first, because deleting a missing table fails the transaction
		t.tableOp(tx, unix.NFT_MSG_NEWTABLE)
		for _, s := range l.schema.Sets {
			l.newSet(tx, s)
		}
	}
	chains := l.chains.dirtyItems
	slices.SortFunc(chains, func(a, b *Item) int { return strings.Compare(a.key, b.key) })
	for _, c := range chains {
		if c.staleInKernel() {
			t.flushChain(tx, c.key)
		} else if c.missingFromKernel() {
			t.newChain(tx, c.key, l.schema.Chains[c.key].Hook)
		}
	}
	// Write rules before map elements. The kernel validates all elements of a map whenever a chain first refers to it,
	// which is cheapest while the map is empty.
	for _, c := range chains {
		if c.missingFromKernel() {
			l.writeRules(tx, c.key)
		}
	}
	for _, s := range l.schema.Sets {
		l.writeElements(tx, unix.NFT_MSG_DELSETELEM, s, (*Item).staleInKernel)
		l.writeElements(tx, unix.NFT_MSG_NEWSETELEM, s, (*Item).missingFromKernel)
	}
	for _, c := range chains {
		if c.refCount > 0 {
			continue
		}
		delete(l.encodedRulesByChain, c.key)
		if c.inKernel {
			t.conn.appendOp(tx, unix.NFT_MSG_DELCHAIN, 0, t.family, "", func() string { return "delete chain " + c.key }, func(b *attrEncoder) {
				b.str(unix.NFTA_CHAIN_TABLE, t.name)
				b.str(unix.NFTA_CHAIN_NAME, c.key)
			})
		}
	}
	if err := t.conn.commit(tx, func(uint32, []byte) {}); err != nil {
		return asOpErrors(err)
	}
	if len(tx.opDescriptions) > 0 {
		l.expectedGeneration++
		l.repairedDrift = l.repairedDrift || l.firstWriteAfterRead
	}
	l.schemaInstalled, l.firstWriteAfterRead = true, false
	l.chains.markCommitted()
	for _, a := range l.elementsBySet {
		a.markCommitted()
	}
	return nil
}

func (l *IncrementalTable) writeRules(tx *transaction, chain string) {
	for i, rule := range l.encodedRulesByChain[chain] {
		describe := func() string { return fmt.Sprintf("rule %d of chain %s", i+1, chain) }
		l.table.conn.appendOp(tx, unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND, l.table.family, "", describe, func(b *attrEncoder) {
			b.str(unix.NFTA_RULE_TABLE, l.table.name)
			b.str(unix.NFTA_RULE_CHAIN, chain)
			b.b = append(b.b, rule...)
		})
	}
}

// setSignature is a set's flags, key type and value type as the kernel reports them.
type setSignature struct{ flags, key, value uint32 }

func (s SetType) signature() (sig setSignature) {
	sig.key, _ = s.Key.datatype()
	switch {
	case s.Verdicts:
		sig.flags, sig.value = unix.NFT_SET_MAP, unix.NFT_DATA_VERDICT
	case s.Value != nil:
		sig.flags = unix.NFT_SET_MAP
		sig.value, _ = s.Value.datatype()
	case s.Timed != 0:
		sig.flags = unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL
	}
	return sig
}

func (l *IncrementalTable) newSet(tx *transaction, s SetType) {
	l.table.conn.appendOp(tx, unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, l.table.family, "", func() string { return "set " + s.Name }, func(b *attrEncoder) {
		sig := s.signature()
		_, size := s.Key.datatype()
		b.str(unix.NFTA_SET_TABLE, l.table.name)
		b.str(unix.NFTA_SET_NAME, s.Name)
		b.u32(unix.NFTA_SET_ID, uint32(len(tx.opDescriptions)+1))
		b.u32(unix.NFTA_SET_FLAGS, sig.flags)
		b.u32(unix.NFTA_SET_KEY_TYPE, sig.key)
		b.u32(unix.NFTA_SET_KEY_LEN, size)
		if sig.value != 0 {
			b.u32(unix.NFTA_SET_DATA_TYPE, sig.value)
		}
		if _, size := s.Value.datatype(); size != 0 {
			b.u32(unix.NFTA_SET_DATA_LEN, size)
		}
		if u := s.typeofUserData(); u != nil {
			b.attr(unix.NFTA_SET_USERDATA, u)
		}
		if s.Timed != 0 {
			end := b.beginNested(unix.NFTA_SET_DESC)
			b.u32(unix.NFTA_SET_DESC_SIZE, s.Timed)
			end()
		}
	})
}

// writeElements adds or deletes the dirty elements of a set for which selected returns true. It splits them into
// messages that fit the netlink attribute size limit.
func (l *IncrementalTable) writeElements(tx *transaction, msg uint16, s SetType, selected func(*Item) bool) {
	var items []*Item
	for _, it := range l.elementsBySet[s.Name].dirtyItems {
		if selected(it) {
			items = append(items, it)
		}
	}
	flags := uint16(0)
	if msg == unix.NFT_MSG_NEWSETELEM {
		flags = unix.NLM_F_CREATE
	}
	tx.encoded = slices.Grow(tx.encoded, 48*len(items))
	for part := range slices.Chunk(items, 150) { // An attribute holds 64 KiB, and a chain name can take 250 bytes.
		l.table.conn.appendOp(tx, msg, flags, l.table.family, "", func() string { return fmt.Sprintf("%d elements of set %s", len(part), s.Name) }, func(b *attrEncoder) {
			b.str(unix.NFTA_SET_ELEM_LIST_TABLE, l.table.name)
			b.str(unix.NFTA_SET_ELEM_LIST_SET, s.Name)
			list := b.beginNested(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
			for _, it := range part {
				if msg == unix.NFT_MSG_DELSETELEM {
					appendElement(b, it.key, 0, "")
				} else {
					s.encodeElement(b, it.key, it.desiredValue)
				}
			}
			list()
		})
	}
}

func (s *SetType) encodeElement(b *attrEncoder, key, value string) {
	if s.Verdicts || value == "" {
		appendElement(b, key, 0, value)
		return
	}
	end := b.beginNested(unix.NFTA_LIST_ELEM)
	b.dataValueAttr(unix.NFTA_SET_ELEM_KEY, []byte(key))
	if s.Value != nil {
		b.dataValueAttr(unix.NFTA_SET_ELEM_DATA, []byte(value))
	} else {
		b.attr(unix.NFTA_SET_ELEM_USERDATA, append(append([]byte{udataComment, byte(len(value) + 1)}, value...), 0))
	}
	end()
}
