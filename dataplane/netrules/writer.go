package netrules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Chain is a chain with its rules in order.
type Chain struct {
	Table, Name string
	Rules       []Rule
	// Interchangeable is the number of rules at the end of Rules that the Writer may reorder so that it has fewer rules to
	// write. Their Chance belongs to the position, and does not move with the rule.
	Interchangeable int
}

// Entry is a rule in a chain that several owners share. The order of entries in a chain is not defined.
type Entry struct {
	Table, Chain string
	Rule         Rule
}

// Plan is the desired rules of one owner, such as a Service: its own chains and its entries in shared chains.
type Plan struct {
	Chains []Chain
	Shared []Entry
}

// PlanFunc computes a Plan, and returns an equal one on every call. A Writer keeps the function in place of the much
// larger Plan.
type PlanFunc func() *Plan

func planFuncs(plans map[string]*Plan) map[string]PlanFunc {
	out := make(map[string]PlanFunc, len(plans))
	for owner, p := range plans {
		out[owner] = func() *Plan { return p }
	}
	return out
}

// Base is the fixed rules that a Writer maintains in addition to the plans.
type Base struct {
	// Chains are fixed chains.
	Chains []Chain
	// Shared are the chains that plans may have entries in; their Rules come after all entries.
	Shared []Chain
	// Jumps are rules at the head of built-in chains (INPUT, PREROUTING…) of tables nat and filter.
	Jumps []Entry
	// Prefixes are the name prefixes of the plans' chains. Sync removes matching chains that belong to no plan.
	Prefixes []string
}

// OwnerErrors maps each owner whose plan the kernel rejected to the error. Those owners have no rules; the other plans
// were written.
type OwnerErrors map[string]error

func (e OwnerErrors) Error() string {
	for o, err := range e {
		return fmt.Sprintf("the kernel rejected the rules of %d owners, including %s: %v", len(e), o, err)
	}
	return "no rules were rejected"
}

type chainKey struct{ table, name string }

// cachedChain is the last known kernel state of an owned chain.
type cachedChain struct {
	fingerprints []fingerprint          // in order; of a shared chain, only the fixed rules at its end
	handles      map[fingerprint]uint64 // set only for shared chains
}

// sharedChainRuleRef is one owner's entry in a shared chain.
type sharedChainRuleRef struct {
	key  chainKey
	hash fingerprint
}

// ownerState is what was written for one owner.
type ownerState struct {
	chains           []chainKey
	sharedChainRules []sharedChainRuleRef
}

// Writer manages the iptables rules of one IP family. Only Rules and Verify are safe for concurrent use.
type Writer struct {
	conn         *conn
	verifyConn   *conn // used only by Verify
	family       Family
	base         Base
	sharedChains map[chainKey]bool

	plansByOwner       map[string]PlanFunc // desired state, by owner
	cachedChains       map[chainKey]*cachedChain
	appliedByOwner     map[string]*ownerState
	entryOwners        map[sharedChainRuleRef]int // the number of plans that have each entry
	syncs              int                        // how often the cache was rebuilt
	cacheValid         bool                       // cachedChains reflects the kernel's state
	expectedGeneration uint32                     // the expected generation if no other program has written
	repairedDrift      bool
	ruleCount          atomic.Int64

	fullReadCooldownUntil     time.Time // the earliest time for the next speculative full read
	externalWritesAtLastCheck uint32    // the number of external transactions when the Base was last found intact
}

// Open makes a Writer for the network namespace of the calling thread. Nothing is written before Sync.
func Open(f Family, base Base) (*Writer, error) {
	w, err := openWriter(f, base)
	if err != nil {
		return nil, err
	}
	if w.verifyConn, err = dialNetfilter(); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// openWriter makes a Writer without the socket for Verify.
func openWriter(f Family, base Base) (*Writer, error) {
	c, err := dialNetfilter()
	if err != nil {
		return nil, err
	}
	w := &Writer{conn: c, family: f, plansByOwner: map[string]PlanFunc{}}
	w.SetBase(base)
	return w, nil
}

// SetBase replaces the Base; the next Sync writes it.
func (w *Writer) SetBase(base Base) {
	w.base, w.cacheValid, w.sharedChains = base, false, map[chainKey]bool{}
	for _, s := range base.Shared {
		w.sharedChains[chainKey{s.Table, s.Name}] = true
	}
}

// Close closes the sockets; the rules stay.
func (w *Writer) Close() error {
	if w.verifyConn == nil {
		return w.conn.close()
	}
	return errors.Join(w.conn.close(), w.verifyConn.close())
}

// Rules returns the number of installed rules in plans and fixed chains.
func (w *Writer) Rules() int { return int(w.ruleCount.Load()) }

// Empty reports whether the Writer has no plans.
func (w *Writer) Empty() bool { return len(w.plansByOwner) == 0 }

// Apply replaces the plans of the owners in set and removes those in del, in one transaction. After an error nothing
// has been written, but the new plans remain the desired state, and the caller must call Sync.
func (w *Writer) Apply(ctx context.Context, set map[string]*Plan, del []string) error {
	return w.ApplyFuncs(ctx, planFuncs(set), del)
}

// ApplyFuncs is Apply for plans that are computed on demand.
func (w *Writer) ApplyFuncs(ctx context.Context, set map[string]PlanFunc, del []string) error {
	for o, p := range set {
		w.plansByOwner[o] = p
	}
	for _, o := range del {
		delete(w.plansByOwner, o)
	}
	if !w.cacheValid {
		return errors.New("iptables rules have not been read yet: sync first")
	}
	d := newDiff(w)
	for _, o := range slices.Sorted(keys(set)) {
		d.setPlan(o, set[o]())
	}
	for _, o := range del {
		d.removePlan(o)
	}
	d.dropReleased()
	if err := w.write(ctx, d, 0); err != nil {
		w.cacheValid = false
		return fmt.Errorf("write iptables rules of %d services: %w", len(set)+len(del), err)
	}
	w.ruleCount.Add(int64(d.addedRules))
	return nil
}

func keys[V any](m map[string]V) func(func(string) bool) {
	return func(yield func(string) bool) {
		for k := range m {
			if !yield(k) {
				return
			}
		}
	}
}

// Sync replaces all plans. It reads the kernel's rules, writes the differences, and removes owned chains that belong to
// no plan. Plans that the kernel rejects are skipped and reported as OwnerErrors.
func (w *Writer) Sync(ctx context.Context, all map[string]*Plan) error {
	return w.SyncFuncs(ctx, planFuncs(all))
}

// SyncFuncs is Sync for plans that are computed on demand. It takes ownership of the map. A large rule set is written in
// several transactions, and the chains of one plan always change together.
func (w *Writer) SyncFuncs(ctx context.Context, all map[string]PlanFunc) error {
	w.plansByOwner = all
	w.cacheValid = false
	rejected := OwnerErrors{}
	for try := 0; ; try++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		mayRetry := try < retriesAfterConcurrentChange
		err := w.classifySyncError(w.syncOnce(ctx, rejected, mayRetry), rejected, mayRetry)
		switch {
		case err == nil && len(rejected) > 0:
			return rejected
		case err == nil:
			return nil
		case errors.Is(err, errPlansRejected), errors.Is(err, errConcurrentChange):
			continue // The loop ends, because every such attempt rejects another owner or uses up a retry.
		}
		return fmt.Errorf("sync iptables rules: %w", err)
	}
}

// retriesAfterConcurrentChange is how often Sync blames an error on another program's write before it rejects a plan.
const retriesAfterConcurrentChange = 2

// These errors make Sync read the kernel's rules again.
var (
	errPlansRejected    = errors.New("the kernel rejected some plans")
	errConcurrentChange = errors.New("another program changed the rules during the sync")
)

// classifySyncError returns errConcurrentChange, errPlansRejected or err itself. It adds the owners of rejected plans
// to rejected.
func (w *Writer) classifySyncError(err error, rejected OwnerErrors, mayRetry bool) error {
	var ops opErrors
	switch {
	case mayRetry && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EBUSY)) && w.generationChanged():
		return errConcurrentChange
	case errors.As(err, &ops) && ops.recordOwners(rejected):
		return errPlansRejected
	}
	return err
}

// opErrors lists the rejected operations of one transaction.
type opErrors []*opError

func (e opErrors) Error() string {
	s := e[0].Error()
	if len(e) > 1 {
		s = fmt.Sprintf("%s (and %d more)", s, len(e)-1)
	}
	return s
}
func (e opErrors) Unwrap() error { return e[0] }

// recordOwners adds the owners of the failed operations to rejected. It returns false if an operation has no owner, or
// if no owner is new.
func (e opErrors) recordOwners(rejected OwnerErrors) bool {
	n := len(rejected)
	for _, o := range e {
		if o.owner == "" {
			return false
		}
		if rejected[o.owner] == nil {
			rejected[o.owner] = o
		}
	}
	return len(rejected) > n
}

func (w *Writer) syncOnce(ctx context.Context, rejected OwnerErrors, mayRetry bool) error {
	k, err := w.readForSync()
	if err != nil {
		return err
	}
	w.cachedChains, w.appliedByOwner = map[chainKey]*cachedChain{}, map[string]*ownerState{}
	w.entryOwners = map[sharedChainRuleRef]int{}
	w.syncs++
	// The writes are not tied to the generation: on a busy host, some table changes during every long read.
	w.expectedGeneration = k.generation
	defer func() { w.repairedDrift = w.repairedDrift || w.expectedGeneration != k.generation }()
	d := newDiff(w)
	d.adoptKernelChains(k)
	alreadyRejected := len(rejected)
	for _, o := range slices.Sorted(keys(w.plansByOwner)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if rejected[o] != nil {
			continue
		}
		p := w.plansByOwner[o]()
		if err := w.readPlanChains(p); err != nil {
			return err
		}
		d.setPlan(o, p)
		if len(d.chainRules) >= syncBatchRules {
			if err := w.writeChains(ctx, d, rejected, mayRetry); err != nil {
				return err
			}
		}
	}
	if len(rejected) > alreadyRejected {
		// The cache and the remaining operations still include the rejected plans. One more pass, for all batches
		// together, rebuilds them.
		return cmp.Or(w.writeChains(ctx, d, rejected, mayRetry), errPlansRejected)
	}
	d.pruneUnusedChainsAndRules()
	if err := w.write(ctx, d, 0); err != nil {
		return err
	}
	w.cacheValid = true
	w.updateRuleCount()
	w.startFullReadCooldown()
	return nil
}

// generationChanged reports whether another program has written to any table since the last read.
func (w *Writer) generationChanged() bool {
	gen, err := w.conn.rulesetGeneration()
	return err == nil && gen != w.expectedGeneration
}

// Mended reports whether a Sync has had to change rules since the last call.
func (w *Writer) Mended() (repaired bool) {
	repaired, w.repairedDrift = w.repairedDrift, false
	return repaired
}

// ownsChain reports whether the Writer manages the whole chain.
func (w *Writer) ownsChain(k chainKey) bool {
	if w.sharedChains[k] || w.isFixedChain(k) {
		return true
	}
	if k.table != "nat" && k.table != "filter" {
		return false
	}
	return slices.ContainsFunc(w.base.Prefixes, func(p string) bool { return strings.HasPrefix(k.name, p) })
}

func (w *Writer) isFixedChain(k chainKey) bool {
	return slices.ContainsFunc(w.base.Chains, func(c Chain) bool { return c.Table == k.table && c.Name == k.name })
}

// Drifted reports whether another program has changed any table since the last Sync or Verify. A restarted firewall
// tool, for example, may have flushed the rule set. It costs one small request, and returns false if the Writer is not
// synced. Changes to unrelated tables count too; see NeedsRepair.
func (w *Writer) Drifted() (bool, error) {
	if !w.cacheValid {
		return false, nil
	}
	g, err := w.conn.rulesetGeneration()
	if err != nil {
		return false, fmt.Errorf("get the nf_tables generation: %w", err)
	}
	return g != w.expectedGeneration, nil
}

// Repair calls Sync with the current plans.
func (w *Writer) Repair(ctx context.Context) error { return w.SyncFuncs(ctx, w.plansByOwner) }

// Has reports whether a chain exists in the kernel.
func (w *Writer) Has(table, chain string) (bool, error) {
	exists, err := w.conn.chainExists(w.family, chainKey{table, chain})
	if err != nil {
		return false, fmt.Errorf("look up iptables chain %s: %w", chain, err)
	}
	return exists, nil
}

// Cleanup removes the Writer's chains and jumps, and any table that this leaves empty.
func (w *Writer) Cleanup(ctx context.Context) error {
	w.cacheValid, w.plansByOwner = false, map[string]PlanFunc{}
	const attempts = 10
	for try := 0; ; try++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		k, err := w.readForCleanup()
		if err == nil {
			d := newDiff(w)
			d.removeAll(k)
			if err = w.write(ctx, d, k.generation); errors.Is(err, unix.ERESTART) {
				// Deleting a table is safe only if the generation is unchanged. Delete just the chains now, so that the
				// next read is short enough to finish between other programs' writes.
				d.deletions = slices.DeleteFunc(d.deletions, func(o op) bool { return o.verb == opDelTable })
				_ = w.write(ctx, d, 0) // The next attempt finds anything that remains.
			}
		}
		if err == nil {
			w.ruleCount.Store(0)
			return nil
		}
		if try < attempts && errors.Is(err, unix.ERESTART) {
			continue
		}
		return fmt.Errorf("remove iptables rules: %w", err)
	}
}
