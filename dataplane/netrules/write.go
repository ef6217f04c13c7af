package netrules

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	// maxTransactionBytes is the size at which a diff is split into several transactions, ordered so that the rules are
	// valid after each one. The contents of chains are never split, because packets would find a chain incomplete.
	maxTransactionBytes = 32 << 20

	// syncBatchRules is the number of rules at which Sync writes the chains that it has planned so far. It bounds memory.
	syncBatchRules = 2048
)

// writeChains writes a diff's chains and their contents, and leaves its entries and removals for later. New chains are
// unreachable until their entries exist, so the kernel does not validate them again with every batch.
//
// If the kernel rejects plans, writeChains adds their owners to rejected and writes the batch without them.
func (w *Writer) writeChains(ctx context.Context, d *diff, rejected OwnerErrors, mayRetry bool) error {
	isRejected := func(o op) bool { return rejected[o.owner] != nil }
	for {
		err := w.write(ctx, &diff{tables: d.tables, chains: d.chains, chainRules: d.chainRules, onCommit: d.onCommit}, 0)
		if err = w.classifySyncError(err, rejected, mayRetry); !errors.Is(err, errPlansRejected) {
			d.tables, d.chains, d.chainRules, d.onCommit = nil, d.chains[:0], d.chainRules[:0], d.onCommit[:0]
			return err
		}
		d.chains, d.chainRules = slices.DeleteFunc(d.chains, isRejected), slices.DeleteFunc(d.chainRules, isRejected)
	}
}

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
	size := 0
	for i := range ops {
		size += 64 + len(ops[i].rule.attrs) // 64 bytes hold the header and the usual table and chain names.
	}
	t.encoded = slices.Grow(t.encoded, min(size+64, maxTransactionBytes))
	for i := range ops {
		if err := ctx.Err(); err != nil {
			return err
		}
		o := &ops[i]
		seq := w.encodeOp(t, o)
		if o.needHandle {
			awaited[seq] = ref{o.key, o.rule.hash}
		}
		if len(t.encoded) < maxTransactionBytes || i < len(d.tables)+len(d.chains)+len(d.chainRules) {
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
