package netrules

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// maxTransactionBytes is the size limit of a transaction in bytes. A larger diff is split into several transactions, ordered
// so that the rules are valid after each one.
const maxTransactionBytes = 32 << 20

// write applies a diff and updates the cache. If generation is not 0, the write fails unless the rule set is still at
// that generation.
func (w *Writer) write(ctx context.Context, d *diff, generation uint32) error {
	ops := d.ops()
	type ref struct {
		key  chainKey
		hash fingerprint
	}
	awaited := map[uint32]ref{}
	handles := map[ref]uint64{}
	echo := func(seq uint32, attrs []byte) {
		r, ok := awaited[seq]
		if !ok {
			return
		}
		forEachAttribute(attrs, func(typ uint16, data []byte) {
			if typ == unix.NFTA_RULE_HANDLE {
				handles[r] = parseHandle(data)
			}
		})
	}
	if generation != 0 {
		w.expectedGeneration = generation
	}
	t := w.conn.beginTransaction(generation)
	for i := range ops {
		if err := ctx.Err(); err != nil {
			return err
		}
		o := &ops[i]
		seq := w.encodeOp(t, o)
		if o.needHandle {
			awaited[seq] = ref{o.key, o.rule.hash}
		}
		if len(t.encoded) < maxTransactionBytes {
			continue
		}
		if err := w.conn.commit(t, echo); err != nil {
			return asOpErrors(err)
		}
		w.expectedGeneration++
		t = w.conn.beginTransaction(0)
	}
	if err := w.conn.commit(t, echo); err != nil {
		return asOpErrors(err)
	}
	if len(t.opDescriptions) > 0 {
		w.expectedGeneration++
	}
	for _, f := range d.onCommit {
		f()
	}
	for r, h := range handles {
		cached := w.cachedChains[r.key]
		if cached == nil || h == 0 {
			return fmt.Errorf("nf_tables returned no handle for a rule in chain %s", r.key.name)
		}
		cached.handles[r.hash] = h
	}
	if len(handles) != len(awaited) {
		return fmt.Errorf("nf_tables returned only %d of %d rule handles", len(handles), len(awaited))
	}
	w.updateRuleCount()
	return nil
}

func (w *Writer) updateRuleCount() {
	n := 0
	for _, h := range w.cachedChains {
		n += len(h.fingerprints)
		if h.handles != nil {
			n += len(h.handles) - len(h.fingerprints)
		}
	}
	w.ruleCount.Store(int64(n))
}

// asOpErrors converts a commit's joined error to opErrors if every part is an *opError.
func asOpErrors(err error) error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	var ops opErrors
	for _, e := range joined.Unwrap() {
		var o *opError
		if !errors.As(e, &o) {
			return err
		}
		ops = append(ops, o)
	}
	if len(ops) == 0 {
		return err
	}
	return ops
}

// encodeOp renders one op as a netlink message.
func (w *Writer) encodeOp(t *transaction, o *op) uint32 {
	const create, appendTo, echo = unix.NLM_F_CREATE, unix.NLM_F_APPEND, unix.NLM_F_ECHO
	f := w.family
	describe := func() string { return o.String() }
	switch o.verb {
	case opNewTable:
		return w.conn.appendOp(t, unix.NFT_MSG_NEWTABLE, create, f, o.owner, describe, func(b *attrEncoder) {
			b.str(unix.NFTA_TABLE_NAME, o.key.table)
		})
	case opDelTable:
		return w.conn.appendOp(t, unix.NFT_MSG_DELTABLE, 0, f, o.owner, describe, func(b *attrEncoder) {
			b.str(unix.NFTA_TABLE_NAME, o.key.table)
		})
	case opNewBaseChain, opNewChain:
		return w.conn.appendOp(t, unix.NFT_MSG_NEWCHAIN, create, f, o.owner, describe, func(b *attrEncoder) {
			b.str(unix.NFTA_CHAIN_TABLE, o.key.table)
			b.str(unix.NFTA_CHAIN_NAME, o.key.name)
			if o.verb == opNewChain {
				return
			}
			h := builtinChains[o.key]
			end := b.beginNested(unix.NFTA_CHAIN_HOOK)
			b.u32(unix.NFTA_HOOK_HOOKNUM, h.hook)
			b.u32(unix.NFTA_HOOK_PRIORITY, uint32(h.priority))
			end()
			// Omit the policy: a new chain defaults to accept, and a concurrently created chain keeps its own.
			b.str(unix.NFTA_CHAIN_TYPE, h.typ)
		})
	case opDelChain:
		return w.conn.appendOp(t, unix.NFT_MSG_DELCHAIN, 0, f, o.owner, describe, func(b *attrEncoder) {
			b.str(unix.NFTA_CHAIN_TABLE, o.key.table)
			b.str(unix.NFTA_CHAIN_NAME, o.key.name)
		})
	case opFlush, opDelRule:
		return w.conn.appendOp(t, unix.NFT_MSG_DELRULE, 0, f, o.owner, describe, func(b *attrEncoder) {
			b.str(unix.NFTA_RULE_TABLE, o.key.table)
			b.str(unix.NFTA_RULE_CHAIN, o.key.name)
			if o.verb == opDelRule {
				b.u64(unix.NFTA_RULE_HANDLE, o.handle)
			}
		})
	}
	flags := uint16(create)
	if o.verb == opAppend {
		flags |= appendTo
	}
	if o.needHandle {
		flags |= echo
	}
	return w.conn.appendOp(t, unix.NFT_MSG_NEWRULE, flags, f, o.owner, describe, func(b *attrEncoder) {
		b.str(unix.NFTA_RULE_TABLE, o.key.table)
		b.str(unix.NFTA_RULE_CHAIN, o.key.name)
		if o.handle != 0 {
			b.u64(unix.NFTA_RULE_POSITION, o.handle)
		}
		b.b = append(b.b, o.rule.attrs...)
	})
}

// String is the op as an iptables command line, for messages and tests.
func (o *op) String() string {
	text := ""
	if o.describe != nil {
		text = " " + o.describe()
	}
	p := "-t " + o.key.table
	switch o.verb {
	case opNewTable:
		return "create table " + o.key.table
	case opDelTable:
		return "delete table " + o.key.table
	case opNewBaseChain:
		return p + " create built-in chain " + o.key.name
	case opNewChain:
		return p + " -N " + o.key.name
	case opDelChain:
		return p + " -X " + o.key.name
	case opFlush:
		return p + " -F " + o.key.name
	case opDelRule:
		return fmt.Sprintf("%s -D %s (handle %d)", p, o.key.name, o.handle)
	case opInsert:
		return p + " -I " + o.key.name + text
	}
	return p + " -A " + o.key.name + text
}
