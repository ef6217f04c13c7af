package netrules

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Hook is where a chain of a Table is called from.
type Hook struct {
	Type     string // filter or nat
	Hook     uint32 // NF_INET_*
	Priority int32
}

// The hooks of enum nf_inet_hooks that are used.
const (
	HookInput       = 1
	HookForward     = 2
	HookOutput      = 3
	HookPostrouting = 4
)

// TableRule is one rule of a Table.
type TableRule struct {
	Matches []Match
	Comment string
}

func (r TableRule) String() string {
	w := make([]string, len(r.Matches))
	for i, m := range r.Matches {
		w[i] = m.text
	}
	return strings.Join(w, " ")
}

// TableChain is a chain of a Table. Packets that a hooked chain does not judge pass.
type TableChain struct {
	Hook  *Hook // nil: only jumped to
	Rules []TableRule
}

// Datatype tells nft how to print a part of a key (enum nft_datatypes).
type Datatype uint32

// The parts that keys have. Each takes a multiple of four bytes.
const (
	TypeIPv4     Datatype = 7
	TypeIPv6     Datatype = 8
	TypeProtocol Datatype = 12
	TypePort     Datatype = 13
)

func (d Datatype) size() uint32 {
	if d == TypeIPv6 {
		return 16
	}
	return 4
}

// Set is a set, or a map from keys to chains. Treat one that was given to a Table as immutable, but for Put: a Table
// compares only Sets that are not the same pointer.
type Set struct {
	Key      []Datatype
	Interval bool // elements are First to Last
	Verdicts bool // elements lead to a chain
	// Elements by key: "" of a plain set, the chain that a map jumps to, of an interval the last key in it.
	Elements map[string]string

	edited map[string]bool // by Put, since it was written: whether a key came or went
}

func (s *Set) alike(o *Set) bool {
	return s.Interval == o.Interval && s.Verdicts == o.Verdicts && slices.Equal(s.Key, o.Key)
}

// Content is all that a Table holds. Names are of letters, digits and "/-_.", at most 250 bytes.
type Content struct {
	Sets   map[string]*Set
	Chains map[string]TableChain
}

// Table keeps one table of nf_tables' own form, in which nobody else has a hand. `nft list table` prints it. A Table
// serves one caller at a time.
type Table struct {
	c      *conn
	family Family
	name   string

	have   *written // nil: what the kernel holds is not known
	handle uint64   // of the table in the kernel
}

// written is what a Table put into the kernel.
type written struct {
	sets   map[string]*Set
	chains map[string][][]byte // the rules, encoded
	hooked []string
}

// OpenTable makes a Table for the network namespace of the calling thread. Nothing is written before Apply.
func OpenTable(f Family, name string) (*Table, error) {
	c, err := dial()
	if err != nil {
		return nil, err
	}
	return &Table{c: c, family: f, name: name}, nil
}

// Close closes the socket; the rules stay.
func (t *Table) Close() error { return t.c.close() }

// Apply makes the table hold this content, in one transaction: what differs from the last call, or, where that is not
// known, all of it anew. After an error nothing has changed.
func (t *Table) Apply(ctx context.Context, want Content) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	err := t.apply(want)
	if err != nil && t.have != nil { // somebody else may have had a hand in it
		t.have = nil
		err = t.apply(want)
	}
	if err != nil {
		t.have = nil
		return fmt.Errorf("write nf_tables table %s %s: %w", t.family.ip(), t.name, err)
	}
	return nil
}

func (t *Table) apply(want Content) error {
	tx := t.c.begin(0)
	have := t.have
	if have == nil {
		t.table(tx, unix.NFT_MSG_NEWTABLE)
		t.table(tx, unix.NFT_MSG_DELTABLE) // made first: deleting what is not there would fail the transaction
		t.table(tx, unix.NFT_MSG_NEWTABLE)
		have = &written{}
	}
	next := &written{sets: want.Sets, chains: map[string][][]byte{}}
	anew := map[string]bool{} // sets of another kind than before
	for name, s := range want.Sets {
		if was := have.sets[name]; was != nil && !was.alike(s) {
			anew[name] = true
		}
	}
	if len(anew) > 0 { // rules refer to them: not worth an order of its own
		t.have = nil
		return t.apply(want)
	}
	for _, name := range slices.Sorted(maps.Keys(want.Sets)) {
		if have.sets[name] == nil {
			t.newSet(tx, name, want.Sets[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want.Chains)) {
		if _, ok := have.chains[name]; !ok {
			t.newChain(tx, name, want.Chains[name].Hook)
		}
	}
	for name, s := range want.Sets { // before the rules that look into them: those who are allowed stay so
		if !s.Verdicts {
			t.change(tx, name, have.sets[name], s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want.Chains)) {
		c := want.Chains[name]
		enc := make([][]byte, len(c.Rules))
		for i := range c.Rules {
			enc[i] = c.Rules[i].encode()
		}
		next.chains[name] = enc
		if c.Hook != nil {
			next.hooked = append(next.hooked, name)
		}
		if was := have.chains[name]; slices.EqualFunc(was, enc, bytes.Equal) {
			continue
		} else if len(was) > 0 {
			t.flush(tx, name)
		}
		for i := range enc {
			t.c.op(tx, unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND, t.family, "", func() string { return "rule of " + name + ": " + c.Rules[i].String() }, func(b *buffer) {
				b.str(unix.NFTA_RULE_TABLE, t.name)
				b.str(unix.NFTA_RULE_CHAIN, name)
				b.b = append(b.b, enc[i]...)
			})
		}
	}
	for name, s := range want.Sets {
		if s.Verdicts {
			t.change(tx, name, have.sets[name], s)
		}
	}
	// Whatever is left of a chain refers to others: all are emptied before the first one goes.
	var gone []string
	for _, name := range slices.Sorted(maps.Keys(have.chains)) {
		if _, ok := want.Chains[name]; !ok {
			gone = append(gone, name)
			if len(have.chains[name]) > 0 {
				t.flush(tx, name)
			}
		}
	}
	var goneSets []string
	for _, name := range slices.Sorted(maps.Keys(have.sets)) {
		if want.Sets[name] == nil {
			goneSets = append(goneSets, name)
		}
	}
	for _, name := range goneSets { // maps refer to chains
		t.c.op(tx, unix.NFT_MSG_DELSET, 0, t.family, "", func() string { return "delete set " + name }, func(b *buffer) {
			b.str(unix.NFTA_SET_TABLE, t.name)
			b.str(unix.NFTA_SET_NAME, name)
		})
	}
	for _, name := range gone {
		t.c.op(tx, unix.NFT_MSG_DELCHAIN, 0, t.family, "", func() string { return "delete chain " + name }, func(b *buffer) {
			b.str(unix.NFTA_CHAIN_TABLE, t.name)
			b.str(unix.NFTA_CHAIN_NAME, name)
		})
	}
	if len(tx.what) == 0 {
		return nil
	}
	if err := t.c.commit(tx, func(uint32, []byte) {}); err != nil {
		return refusals(err)
	}
	if t.have == nil {
		h, err := t.find()
		if err != nil {
			return err
		}
		t.handle = h
	}
	t.have = next
	return nil
}

// Intact says whether the table is still the one that Apply wrote: tools that load a rule set begin by removing all
// there is. The next Apply writes all of it if not.
func (t *Table) Intact() (bool, error) {
	if t.have == nil {
		return true, nil
	}
	h, err := t.find()
	if err != nil {
		return false, fmt.Errorf("look for nf_tables table %s: %w", t.name, err)
	}
	if h != t.handle {
		t.have = nil
		return false, nil
	}
	for _, name := range t.have.hooked { // a table that is flushed keeps its handle
		rules, err := t.c.rulesOf(t.family, chainKey{t.name, name})
		if errors.Is(err, errInterrupted) {
			return t.Intact()
		}
		if err != nil {
			return false, fmt.Errorf("list chain %s of nf_tables table %s: %w", name, t.name, err)
		}
		if len(rules) != len(t.have.chains[name]) {
			t.have = nil
			return false, nil
		}
	}
	return true, nil
}

// Exists says whether the kernel has a table of this name, whoever wrote it.
func (t *Table) Exists() (bool, error) {
	h, err := t.find()
	if err != nil {
		return false, fmt.Errorf("look for nf_tables table %s: %w", t.name, err)
	}
	return h != 0, nil
}

// Delete removes the table, whoever wrote it. One that is not there is no error.
func (t *Table) Delete() error {
	t.have = nil
	h, err := t.find()
	if err == nil && h != 0 {
		tx := t.c.begin(0)
		t.table(tx, unix.NFT_MSG_NEWTABLE)
		t.table(tx, unix.NFT_MSG_DELTABLE)
		err = t.c.commit(tx, func(uint32, []byte) {})
	}
	if err != nil {
		return fmt.Errorf("delete nf_tables table %s: %w", t.name, err)
	}
	return nil
}

// find returns the table's handle, 0 where there is none.
func (t *Table) find() (handle uint64, err error) {
	err = t.c.dump(unix.NFT_MSG_GETTABLE, t.family, nil, func(b []byte) {
		var name string
		var h uint64
		attributes(b, func(typ uint16, data []byte) {
			switch typ {
			case unix.NFTA_TABLE_NAME:
				name = cstring(data)
			case 4: // NFTA_TABLE_HANDLE
				h = handleOf(data)
			}
		})
		if name == t.name {
			handle = h
		}
	})
	if errors.Is(err, errInterrupted) {
		return t.find()
	}
	return handle, err
}

func (t *Table) table(tx *transaction, msg uint16) {
	flags := uint16(0)
	if msg == unix.NFT_MSG_NEWTABLE {
		flags = unix.NLM_F_CREATE
	}
	t.c.op(tx, msg, flags, t.family, "", func() string { return "table " + t.name }, func(b *buffer) { b.str(unix.NFTA_TABLE_NAME, t.name) })
}

func (t *Table) newChain(tx *transaction, name string, h *Hook) {
	t.c.op(tx, unix.NFT_MSG_NEWCHAIN, unix.NLM_F_CREATE, t.family, "", func() string { return "chain " + name }, func(b *buffer) {
		b.str(unix.NFTA_CHAIN_TABLE, t.name)
		b.str(unix.NFTA_CHAIN_NAME, name)
		if h == nil {
			return
		}
		end := b.nest(unix.NFTA_CHAIN_HOOK)
		b.u32(unix.NFTA_HOOK_HOOKNUM, h.Hook)
		b.u32(unix.NFTA_HOOK_PRIORITY, uint32(h.Priority))
		end()
		b.u32(unix.NFTA_CHAIN_POLICY, 1) // NF_ACCEPT
		b.str(unix.NFTA_CHAIN_TYPE, h.Type)
	})
}

func (t *Table) flush(tx *transaction, chain string) {
	t.c.op(tx, unix.NFT_MSG_DELRULE, 0, t.family, "", func() string { return "flush chain " + chain }, func(b *buffer) {
		b.str(unix.NFTA_RULE_TABLE, t.name)
		b.str(unix.NFTA_RULE_CHAIN, chain)
	})
}

func (t *Table) newSet(tx *transaction, name string, s *Set) {
	const isInterval, isMap = 4, 8 // NFT_SET_INTERVAL, NFT_SET_MAP
	t.c.op(tx, unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, t.family, "", func() string { return "set " + name }, func(b *buffer) {
		b.str(unix.NFTA_SET_TABLE, t.name)
		b.str(unix.NFTA_SET_NAME, name)
		var flags, typ, size uint32
		for _, k := range s.Key {
			typ, size = typ<<6|uint32(k), size+k.size()
		}
		if s.Interval {
			flags |= isInterval
		}
		if s.Verdicts {
			flags |= isMap
			b.u32(unix.NFTA_SET_DATA_TYPE, unix.NFT_DATA_VERDICT)
		}
		b.u32(unix.NFTA_SET_FLAGS, flags)
		b.u32(unix.NFTA_SET_KEY_TYPE, typ)
		b.u32(unix.NFTA_SET_KEY_LEN, size)
		b.u32(unix.NFTA_SET_ID, uint32(len(tx.what)+1))
	})
}

// change adds and removes what differs between two versions of a set.
func (t *Table) change(tx *transaction, name string, was, now *Set) {
	defer func() { now.edited = nil }() // after a transaction that fails, all is written anew
	if was == now {
		t.edit(tx, name, now)
		return
	}
	if was == nil {
		was = &Set{}
	}
	missing := func(in, of *Set) []string {
		var out []string
		for k, v := range of.Elements {
			if have, ok := in.Elements[k]; !ok || have != v {
				out = append(out, k)
			}
		}
		slices.Sort(out)
		return out
	}
	t.elements(tx, unix.NFT_MSG_DELSETELEM, name, was, missing(now, was))
	t.elements(tx, unix.NFT_MSG_NEWSETELEM, name, now, missing(was, now))
}

// elements adds or removes elements, as many in a message as an attribute may hold.
func (t *Table) elements(tx *transaction, msg uint16, name string, s *Set, keys []string) {
	flags := uint16(0)
	if msg == unix.NFT_MSG_NEWSETELEM {
		flags = unix.NLM_F_CREATE
	}
	for part := range slices.Chunk(keys, 150) { // a chain's name may take 250 bytes of 64 KiB
		t.c.op(tx, msg, flags, t.family, "", func() string { return fmt.Sprintf("%d elements of set %s", len(part), name) }, func(b *buffer) {
			b.str(unix.NFTA_SET_ELEM_LIST_TABLE, t.name)
			b.str(unix.NFTA_SET_ELEM_LIST_SET, name)
			list := b.nest(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
			for _, k := range part {
				element(b, k, 0, s.chain(k))
				if s.Interval {
					if end := next(s.Elements[k]); end != "" {
						const intervalEnd = 1 // NFT_SET_ELEM_INTERVAL_END
						element(b, end, intervalEnd, "")
					}
				}
			}
			list()
		})
	}
}

func (s *Set) chain(k string) string {
	if !s.Verdicts {
		return ""
	}
	return s.Elements[k]
}

func element(b *buffer, key string, flags uint32, chain string) {
	elem := b.nest(unix.NFTA_LIST_ELEM)
	k := b.nest(unix.NFTA_SET_ELEM_KEY)
	b.attr(unix.NFTA_DATA_VALUE, []byte(key))
	k()
	if flags != 0 {
		b.u32(unix.NFTA_SET_ELEM_FLAGS, flags)
	}
	if chain != "" {
		data := b.nest(unix.NFTA_SET_ELEM_DATA)
		v := b.nest(unix.NFTA_DATA_VERDICT)
		code := int32(unix.NFT_JUMP)
		b.u32(unix.NFTA_VERDICT_CODE, uint32(code))
		b.str(unix.NFTA_VERDICT_CHAIN, chain)
		v()
		data()
	}
	elem()
}

// next is the key after k; "" after the last one there is.
func next(k string) string {
	b := []byte(k)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i]++; b[i] != 0 {
			return string(b)
		}
	}
	return ""
}

func (r *TableRule) encode() []byte {
	w := buffer{b: make([]byte, 0, 512)}
	list := w.nest(unix.NFTA_RULE_EXPRESSIONS)
	for _, m := range r.Matches {
		m.put(&w)
	}
	list()
	if r.Comment != "" {
		c := r.Comment[:min(len(r.Comment), MaxComment)]
		w.attr(unix.NFTA_RULE_USERDATA, append(append([]byte{udataComment, byte(len(c) + 1)}, c...), 0))
	}
	return w.b
}
