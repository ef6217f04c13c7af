package netrules

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// write sends what differs of the items that were touched.
func (l *Ledger) write() error {
	t := l.t
	tx := t.c.begin(0)
	if !l.framed {
		t.table(tx, unix.NFT_MSG_NEWTABLE)
		t.table(tx, unix.NFT_MSG_DELTABLE) // made first: deleting what is not there would fail the transaction
		t.table(tx, unix.NFT_MSG_NEWTABLE)
		for _, s := range l.frame.Sets {
			l.newSet(tx, s)
		}
	}
	chains := l.chains.touched
	slices.SortFunc(chains, func(a, b *Item) int { return strings.Compare(a.key, b.key) })
	for _, c := range chains {
		if c.stale() {
			t.flush(tx, c.key)
		} else if c.missing() {
			t.newChain(tx, c.key, l.frame.Chains[c.key].Hook)
		}
	}
	for _, c := range chains { // before the elements: the kernel walks a map for each chain that begins to use it
		if c.missing() {
			l.fill(tx, c.key)
		}
	}
	for _, s := range l.frame.Sets {
		l.elements(tx, unix.NFT_MSG_DELSETELEM, s, (*Item).stale)
		l.elements(tx, unix.NFT_MSG_NEWSETELEM, s, (*Item).missing)
	}
	for _, c := range chains {
		if c.holders > 0 {
			continue
		}
		delete(l.rules, c.key)
		if c.there {
			t.c.op(tx, unix.NFT_MSG_DELCHAIN, 0, t.family, "", func() string { return "delete chain " + c.key }, func(b *buffer) {
				b.str(unix.NFTA_CHAIN_TABLE, t.name)
				b.str(unix.NFTA_CHAIN_NAME, c.key)
			})
		}
	}
	if err := t.c.commit(tx, func(uint32, []byte) {}); err != nil {
		return refusals(err)
	}
	if len(tx.what) > 0 {
		l.gen++
		l.mended = l.mended || l.reread
	}
	l.framed, l.reread = true, false
	l.chains.settle()
	for _, a := range l.sets {
		a.settle()
	}
	return nil
}

func (l *Ledger) fill(tx *transaction, chain string) {
	for i, rule := range l.rules[chain] {
		what := func() string { return fmt.Sprintf("rule %d of chain %s", i+1, chain) }
		l.t.c.op(tx, unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND, l.t.family, "", what, func(b *buffer) {
			b.str(unix.NFTA_RULE_TABLE, l.t.name)
			b.str(unix.NFTA_RULE_CHAIN, chain)
			b.b = append(b.b, rule...)
		})
	}
}

// setShape is what the kernel tells of a set's type.
type setShape struct{ flags, key, value uint32 }

func (s SetType) shape() (sh setShape) {
	sh.key, _ = s.Key.datatype()
	switch {
	case s.Verdicts:
		sh.flags, sh.value = unix.NFT_SET_MAP, unix.NFT_DATA_VERDICT
	case s.Value != nil:
		sh.flags = unix.NFT_SET_MAP
		sh.value, _ = s.Value.datatype()
	case s.Timed != 0:
		sh.flags = unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL
	}
	return sh
}

func (l *Ledger) newSet(tx *transaction, s SetType) {
	l.t.c.op(tx, unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, l.t.family, "", func() string { return "set " + s.Name }, func(b *buffer) {
		sh := s.shape()
		_, size := s.Key.datatype()
		b.str(unix.NFTA_SET_TABLE, l.t.name)
		b.str(unix.NFTA_SET_NAME, s.Name)
		b.u32(unix.NFTA_SET_ID, uint32(len(tx.what)+1))
		b.u32(unix.NFTA_SET_FLAGS, sh.flags)
		b.u32(unix.NFTA_SET_KEY_TYPE, sh.key)
		b.u32(unix.NFTA_SET_KEY_LEN, size)
		if sh.value != 0 {
			b.u32(unix.NFTA_SET_DATA_TYPE, sh.value)
		}
		if _, size := s.Value.datatype(); size != 0 {
			b.u32(unix.NFTA_SET_DATA_LEN, size)
		}
		if u := s.typeof(); u != nil {
			b.attr(unix.NFTA_SET_USERDATA, u)
		}
		if s.Timed != 0 {
			end := b.nest(unix.NFTA_SET_DESC)
			b.u32(unix.NFTA_SET_DESC_SIZE, s.Timed)
			end()
		}
	})
}

// elements adds or removes those touched elements of a set that are due, as many in a message as an attribute may hold.
func (l *Ledger) elements(tx *transaction, msg uint16, s SetType, due func(*Item) bool) {
	var items []*Item
	for _, it := range l.sets[s.Name].touched {
		if due(it) {
			items = append(items, it)
		}
	}
	flags := uint16(0)
	if msg == unix.NFT_MSG_NEWSETELEM {
		flags = unix.NLM_F_CREATE
	}
	tx.b = slices.Grow(tx.b, 48*len(items))
	for part := range slices.Chunk(items, 150) { // a chain's name may take 250 bytes of 64 KiB
		l.t.c.op(tx, msg, flags, l.t.family, "", func() string { return fmt.Sprintf("%d elements of set %s", len(part), s.Name) }, func(b *buffer) {
			b.str(unix.NFTA_SET_ELEM_LIST_TABLE, l.t.name)
			b.str(unix.NFTA_SET_ELEM_LIST_SET, s.Name)
			list := b.nest(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
			for _, it := range part {
				if msg == unix.NFT_MSG_DELSETELEM {
					element(b, it.key, 0, "")
				} else {
					s.put(b, it.key, it.want)
				}
			}
			list()
		})
	}
}

func (s *SetType) put(b *buffer, key, value string) {
	if s.Verdicts || value == "" {
		element(b, key, 0, value)
		return
	}
	end := b.nest(unix.NFTA_LIST_ELEM)
	b.value(unix.NFTA_SET_ELEM_KEY, []byte(key))
	if s.Value != nil {
		b.value(unix.NFTA_SET_ELEM_DATA, []byte(value))
	} else {
		b.attr(unix.NFTA_SET_ELEM_USERDATA, append(append([]byte{udataComment, byte(len(value) + 1)}, value...), 0))
	}
	end()
}
