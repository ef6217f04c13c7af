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

// Hook attaches a base chain to a netfilter hook.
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

// TableChain is a chain of a Table. A base chain has the policy accept.
type TableChain struct {
	Hook  *Hook // nil for a regular chain
	Rules []TableRule
}

// Datatype tells nft how to print a part of a key (enum nft_datatypes).
type Datatype uint32

// The types of key components. Each is padded to a multiple of four bytes.
const (
	TypeIPv4     Datatype = 7
	TypeIPv6     Datatype = 8
	TypeProtocol Datatype = 12
	TypePort     Datatype = 13
)

func (d Datatype) size() uint32 {
	if d == TypeIPv6 || d == TypeInterface {
		return 16
	}
	return 4
}

// Set is an nftables set or verdict map. After passing it to a Table, modify it only with Put: a Table skips the
// comparison when it gets the same pointer again.
type Set struct {
	Key      []Datatype
	Interval bool // elements are ranges
	Verdicts bool // elements map to chains
	// Elements maps each key to "" in a plain set, to the target chain in a verdict map, and to the inclusive end of
	// the range in an interval set.
	Elements map[string]string

	pendingEdits map[string]bool // keys that Put added (true) or removed (false) since the last write
}

func (s *Set) sameType(o *Set) bool {
	return s.Interval == o.Interval && s.Verdicts == o.Verdicts && slices.Equal(s.Key, o.Key)
}

// Content is the desired state of a Table. Names consist of letters, digits and "/-_.", and have at most 250 bytes.
type Content struct {
	Sets   map[string]*Set
	Chains map[string]TableChain
}

// Table manages one native nftables table, which it owns exclusively. It is not safe for concurrent use.
type Table struct {
	conn   *conn
	family Family
	name   string
	owned  bool // the socket owns the table; see Owner

	applied *appliedState // nil if the kernel's state is unknown
	handle  uint64        // the kernel's handle of the table
}

// appliedState is the content that a Table last wrote to the kernel.
type appliedState struct {
	sets                map[string]*Set
	encodedRulesByChain map[string][][]byte // the rules, encoded
	baseChains          []string
}

// OpenTable makes a Table for the network namespace of the calling thread. Nothing is written before Apply.
func OpenTable(f Family, name string) (*Table, error) {
	c, err := dialNetfilter()
	if err != nil {
		return nil, err
	}
	return &Table{conn: c, family: f, name: name}, nil
}

// Close closes the socket; the rules stay.
func (t *Table) Close() error { return t.conn.close() }

// Apply sets the table's content in one transaction. It writes the difference from the last call, or recreates the
// table if the kernel's state is unknown. After an error nothing has changed.
func (t *Table) Apply(ctx context.Context, want Content) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	err := t.apply(want)
	if err != nil && t.applied != nil { // Another program may have modified the table.
		t.applied = nil
		err = t.apply(want)
	}
	if err != nil {
		t.applied = nil
		return fmt.Errorf("write nf_tables table %s %s: %w", t.family.nftName(), t.name, err)
	}
	return nil
}

func (t *Table) apply(want Content) error {
	tx := t.conn.beginTransaction(0)
	have := t.applied
	if have == nil {
		t.tableOp(tx, unix.NFT_MSG_NEWTABLE)
		t.tableOp(tx, unix.NFT_MSG_DELTABLE) // created first, because deleting a missing table fails the transaction
		t.tableOp(tx, unix.NFT_MSG_NEWTABLE)
		have = &appliedState{}
	}
	next := &appliedState{sets: want.Sets, encodedRulesByChain: map[string][][]byte{}}
	retyped := map[string]bool{} // sets whose type has changed
	for name, s := range want.Sets {
		if previous := have.sets[name]; previous != nil && !previous.sameType(s) {
			retyped[name] = true
		}
	}
	if len(retyped) > 0 { // Rules refer to these sets, so it is simplest to recreate the table.
		t.applied = nil
		return t.apply(want)
	}
	for _, name := range slices.Sorted(maps.Keys(want.Sets)) {
		if have.sets[name] == nil {
			t.newSet(tx, name, want.Sets[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want.Chains)) {
		if _, ok := have.encodedRulesByChain[name]; !ok {
			t.newChain(tx, name, want.Chains[name].Hook)
		}
	}
	for name, s := range want.Sets { // Fill sets before the rules that use them, so that allowed traffic stays allowed.
		if !s.Verdicts {
			t.updateSet(tx, name, have.sets[name], s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want.Chains)) {
		c := want.Chains[name]
		enc := make([][]byte, len(c.Rules))
		for i := range c.Rules {
			enc[i] = c.Rules[i].encode()
		}
		next.encodedRulesByChain[name] = enc
		if c.Hook != nil {
			next.baseChains = append(next.baseChains, name)
		}
		if previous := have.encodedRulesByChain[name]; slices.EqualFunc(previous, enc, bytes.Equal) {
			continue
		} else if len(previous) > 0 {
			t.flushChain(tx, name)
		}
		for i := range enc {
			t.conn.appendOp(tx, unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND, t.family, "", func() string { return "rule of " + name + ": " + c.Rules[i].String() }, func(b *attrEncoder) {
				b.str(unix.NFTA_RULE_TABLE, t.name)
				b.str(unix.NFTA_RULE_CHAIN, name)
				b.b = append(b.b, enc[i]...)
			})
		}
	}
	for name, s := range want.Sets {
		if s.Verdicts {
			t.updateSet(tx, name, have.sets[name], s)
		}
	}
	// Obsolete chains can refer to each other, so flush them all before deleting any.
	var obsoleteChains []string
	for _, name := range slices.Sorted(maps.Keys(have.encodedRulesByChain)) {
		if _, ok := want.Chains[name]; !ok {
			obsoleteChains = append(obsoleteChains, name)
			if len(have.encodedRulesByChain[name]) > 0 {
				t.flushChain(tx, name)
			}
		}
	}
	var obsoleteSets []string
	for _, name := range slices.Sorted(maps.Keys(have.sets)) {
		if want.Sets[name] == nil {
			obsoleteSets = append(obsoleteSets, name)
		}
	}
	for _, name := range obsoleteSets { // Delete maps first, because they refer to chains.
		t.conn.appendOp(tx, unix.NFT_MSG_DELSET, 0, t.family, "", func() string { return "delete set " + name }, func(b *attrEncoder) {
			b.str(unix.NFTA_SET_TABLE, t.name)
			b.str(unix.NFTA_SET_NAME, name)
		})
	}
	for _, name := range obsoleteChains {
		t.conn.appendOp(tx, unix.NFT_MSG_DELCHAIN, 0, t.family, "", func() string { return "delete chain " + name }, func(b *attrEncoder) {
			b.str(unix.NFTA_CHAIN_TABLE, t.name)
			b.str(unix.NFTA_CHAIN_NAME, name)
		})
	}
	if len(tx.opDescriptions) == 0 {
		return nil
	}
	if err := t.conn.commit(tx, func(uint32, []byte) {}); err != nil {
		return asOpErrors(err)
	}
	if t.applied == nil {
		h, err := t.lookupHandle()
		if err != nil {
			return err
		}
		t.handle = h
	}
	t.applied = next
	return nil
}

// Intact reports whether the kernel still has the table that Apply wrote. Firewall tools often flush the whole rule set
// before they load theirs. If the table is not intact, the next Apply recreates it.
func (t *Table) Intact() (bool, error) {
	if t.applied == nil {
		return true, nil
	}
	h, err := t.lookupHandle()
	if err != nil {
		return false, fmt.Errorf("look up nf_tables table %s: %w", t.name, err)
	}
	if h != t.handle {
		t.applied = nil
		return false, nil
	}
	for _, name := range t.applied.baseChains { // A flushed table keeps its handle, so count the rules too.
		rules, err := t.conn.listRules(t.family, chainKey{t.name, name})
		if errors.Is(err, errDumpInterrupted) {
			return t.Intact()
		}
		if err != nil {
			return false, fmt.Errorf("list chain %s of nf_tables table %s: %w", name, t.name, err)
		}
		if len(rules) != len(t.applied.encodedRulesByChain[name]) {
			t.applied = nil
			return false, nil
		}
	}
	return true, nil
}

// Exists reports whether the kernel has a table of this name, regardless of who created it.
func (t *Table) Exists() (bool, error) {
	h, err := t.lookupHandle()
	if err != nil {
		return false, fmt.Errorf("look up nf_tables table %s: %w", t.name, err)
	}
	return h != 0, nil
}

// Delete removes the table, regardless of who created it. A missing table is not an error.
func (t *Table) Delete() error {
	t.applied = nil
	h, err := t.lookupHandle()
	if err == nil && h != 0 {
		tx := t.conn.beginTransaction(0)
		t.tableOp(tx, unix.NFT_MSG_NEWTABLE)
		t.tableOp(tx, unix.NFT_MSG_DELTABLE)
		err = t.conn.commit(tx, func(uint32, []byte) {})
	}
	if err != nil {
		return fmt.Errorf("delete nf_tables table %s: %w", t.name, err)
	}
	return nil
}

// lookupHandle returns the table's handle, or 0 if the table does not exist.
func (t *Table) lookupHandle() (handle uint64, err error) {
	err = t.conn.dump(unix.NFT_MSG_GETTABLE, t.family, nil, func(b []byte) {
		var name string
		var h uint64
		forEachAttribute(b, func(typ uint16, data []byte) {
			switch typ {
			case unix.NFTA_TABLE_NAME:
				name = cstring(data)
			case 4: // NFTA_TABLE_HANDLE
				h = parseHandle(data)
			}
		})
		if name == t.name {
			handle = h
		}
	})
	if errors.Is(err, errDumpInterrupted) {
		return t.lookupHandle()
	}
	return handle, err
}

func (t *Table) tableOp(tx *transaction, msg uint16) {
	flags := uint16(0)
	if msg == unix.NFT_MSG_NEWTABLE {
		flags = unix.NLM_F_CREATE
	}
	t.conn.appendOp(tx, msg, flags, t.family, "", func() string { return "table " + t.name }, func(b *attrEncoder) {
		b.str(unix.NFTA_TABLE_NAME, t.name)
		if t.owned && msg == unix.NFT_MSG_NEWTABLE {
			const hasOwner = 2 // NFT_TABLE_F_OWNER
			b.u32(unix.NFTA_TABLE_FLAGS, hasOwner)
		}
	})
}

func (t *Table) newChain(tx *transaction, name string, h *Hook) {
	t.conn.appendOp(tx, unix.NFT_MSG_NEWCHAIN, unix.NLM_F_CREATE, t.family, "", func() string { return "chain " + name }, func(b *attrEncoder) {
		b.str(unix.NFTA_CHAIN_TABLE, t.name)
		b.str(unix.NFTA_CHAIN_NAME, name)
		if h == nil {
			return
		}
		end := b.beginNested(unix.NFTA_CHAIN_HOOK)
		b.u32(unix.NFTA_HOOK_HOOKNUM, h.Hook)
		b.u32(unix.NFTA_HOOK_PRIORITY, uint32(h.Priority))
		end()
		b.u32(unix.NFTA_CHAIN_POLICY, 1) // NF_ACCEPT
		b.str(unix.NFTA_CHAIN_TYPE, h.Type)
	})
}

func (t *Table) flushChain(tx *transaction, chain string) {
	t.conn.appendOp(tx, unix.NFT_MSG_DELRULE, 0, t.family, "", func() string { return "flush chain " + chain }, func(b *attrEncoder) {
		b.str(unix.NFTA_RULE_TABLE, t.name)
		b.str(unix.NFTA_RULE_CHAIN, chain)
	})
}

func (t *Table) newSet(tx *transaction, name string, s *Set) {
	const isInterval, isMap = 4, 8 // NFT_SET_INTERVAL, NFT_SET_MAP
	t.conn.appendOp(tx, unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, t.family, "", func() string { return "set " + name }, func(b *attrEncoder) {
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
		if typ == uint32(TypeInterface) { // nft prints the names only if the user data gives their byte order.
			const keyByteOrder, hostEndian = 0, 1
			b.attr(unix.NFTA_SET_USERDATA, nativeEndian.AppendUint32([]byte{keyByteOrder, 4}, hostEndian))
		}
		b.u32(unix.NFTA_SET_ID, uint32(len(tx.opDescriptions)+1))
	})
}

// updateSet adds and deletes the elements that differ between two versions of a set.
func (t *Table) updateSet(tx *transaction, name string, previous, desired *Set) {
	defer func() { desired.pendingEdits = nil }() // safe on failure too, because the table is then recreated
	if previous == desired {
		t.writeSetEdits(tx, name, desired)
		return
	}
	if previous == nil {
		previous = &Set{}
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
	t.writeElements(tx, unix.NFT_MSG_DELSETELEM, name, previous, missing(desired, previous))
	t.writeElements(tx, unix.NFT_MSG_NEWSETELEM, name, desired, missing(previous, desired))
}

// writeElements adds or deletes elements, split into messages that fit the netlink attribute size limit.
func (t *Table) writeElements(tx *transaction, msg uint16, name string, s *Set, keys []string) {
	flags := uint16(0)
	if msg == unix.NFT_MSG_NEWSETELEM {
		flags = unix.NLM_F_CREATE
	}
	for part := range slices.Chunk(keys, 150) { // An attribute holds 64 KiB, and a chain name can take 250 bytes.
		t.conn.appendOp(tx, msg, flags, t.family, "", func() string { return fmt.Sprintf("%d elements of set %s", len(part), name) }, func(b *attrEncoder) {
			b.str(unix.NFTA_SET_ELEM_LIST_TABLE, t.name)
			b.str(unix.NFTA_SET_ELEM_LIST_SET, name)
			list := b.beginNested(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
			for _, k := range part {
				appendElement(b, k, 0, s.targetChain(k))
				if s.Interval {
					if end := incrementKey(s.Elements[k]); end != "" {
						const intervalEnd = 1 // NFT_SET_ELEM_INTERVAL_END
						appendElement(b, end, intervalEnd, "")
					}
				}
			}
			list()
		})
	}
}

func (s *Set) targetChain(k string) string {
	if !s.Verdicts {
		return ""
	}
	return s.Elements[k]
}

func appendElement(b *attrEncoder, key string, flags uint32, chain string) {
	elem := b.beginNested(unix.NFTA_LIST_ELEM)
	k := b.beginNested(unix.NFTA_SET_ELEM_KEY)
	b.attr(unix.NFTA_DATA_VALUE, []byte(key))
	k()
	if flags != 0 {
		b.u32(unix.NFTA_SET_ELEM_FLAGS, flags)
	}
	if chain != "" {
		data := b.beginNested(unix.NFTA_SET_ELEM_DATA)
		v := b.beginNested(unix.NFTA_DATA_VERDICT)
		code := int32(unix.NFT_JUMP)
		b.u32(unix.NFTA_VERDICT_CODE, uint32(code))
		b.str(unix.NFTA_VERDICT_CHAIN, chain)
		v()
		data()
	}
	elem()
}

// incrementKey returns k plus one, or "" on overflow.
func incrementKey(k string) string {
	b := []byte(k)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i]++; b[i] != 0 {
			return string(b)
		}
	}
	return ""
}

func (r *TableRule) encode() []byte {
	w := attrEncoder{b: make([]byte, 0, 512)}
	list := w.beginNested(unix.NFTA_RULE_EXPRESSIONS)
	for _, m := range r.Matches {
		m.encode(&w)
	}
	list()
	if r.Comment != "" {
		c := r.Comment[:min(len(r.Comment), MaxComment)]
		w.attr(unix.NFTA_RULE_USERDATA, append(append([]byte{udataComment, byte(len(c) + 1)}, c...), 0))
	}
	return w.b
}
