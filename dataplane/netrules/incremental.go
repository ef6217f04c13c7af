package netrules

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// SetType declares a set or map of an IncrementalTable.
type SetType struct {
	Name     string
	Key      Key
	Value    Key    // the value type, for a data map
	Verdicts bool   // true for a verdict map, whose values are chains
	Timed    uint32 // if not 0, the capacity of a dynamic set that rules fill (Key.Remember) and Read skips
}

// Schema is the fixed part of an IncrementalTable: its set declarations and permanent chains.
type Schema struct {
	Sets   []SetType
	Chains map[string]TableChain
	// Witness names a non-empty chain that Gone reads to detect a flushed or replaced table.
	Witness string
}

// IncrementalTable manages an nftables table that is too large to compare on every change, as Table does. Elements and
// chains are reference-counted: each stays in the kernel until every Hold has been released. The cost of Commit is
// proportional to the number of changed items. Read adopts the state that an earlier process wrote. Only Verify is safe
// for concurrent use.
type IncrementalTable struct {
	table               *Table // provides the socket and the message builders
	verifyConn          *conn  // used only by Verify
	schema              Schema
	elementsBySet       map[string]*itemStore
	chains              *itemStore          // a chain's value is the concatenated fingerprints of its rules
	encodedRulesByChain map[string][][]byte // encoded rules of the referenced chains

	cacheValid          bool   // the items reflect the kernel's state
	schemaInstalled     bool   // the kernel has the table, with the schema's sets and hooks
	expectedGeneration  uint32 // the expected generation if no other program has written
	firstWriteAfterRead bool   // the next write is the first after a Read
	repairedDrift       bool
	reads               int    // how often the cache was rebuilt
	verifications       uint16 // the number of the current Verify; it may wrap around
}

// itemStore tracks the elements of one set, or the chains of the table.
type itemStore struct {
	items      map[string]*Item
	dirtyItems []*Item
}

// Item is a reference-counted set element or chain.
type Item struct {
	store                     *itemStore
	key                       string
	desiredValue, kernelValue string // the desired value (if refCount > 0) and the kernel's value (if inKernel)
	refCount                  int32
	inKernel                  bool
	dirty                     bool
	verifiedIn                uint16 // the last Verify that listed the element
}

func (a *itemStore) getOrCreateItem(key []byte) *Item {
	it := a.items[string(key)]
	if it == nil {
		it = &Item{store: a, key: string(key)}
		a.items[it.key] = it
	}
	it.markDirty()
	return it
}

func (it *Item) markDirty() {
	if !it.dirty {
		it.dirty, it.store.dirtyItems = true, append(it.store.dirtyItems, it)
	}
}

func (it *Item) addRef(value string) *Item {
	it.refCount++
	it.desiredValue = value
	return it
}

// Release drops one reference. The next Commit deletes an item that has none left.
func (it *Item) Release() {
	it.refCount--
	it.markDirty()
}

// staleInKernel reports whether the kernel's copy must be deleted, and missingFromKernel whether the item
// must be written. Both are true
// when the value has changed.
func (it *Item) staleInKernel() bool {
	return it.inKernel && (it.refCount == 0 || it.kernelValue != it.desiredValue)
}
func (it *Item) missingFromKernel() bool {
	return it.refCount > 0 && (!it.inKernel || it.kernelValue != it.desiredValue)
}

// markCommitted records that the dirty items have been written to the kernel.
func (a *itemStore) markCommitted() {
	for _, it := range a.dirtyItems {
		it.dirty, it.inKernel, it.kernelValue = false, true, it.desiredValue
		if it.refCount == 0 {
			delete(a.items, it.key)
		}
	}
	a.dirtyItems = nil
}

// OpenIncrementalTable opens a table in the network namespace of the calling thread. Nothing is written before Commit.
func OpenIncrementalTable(f Family, name string, schema Schema) (*IncrementalTable, error) {
	t, err := OpenTable(f, name)
	if err != nil {
		return nil, err
	}
	l := &IncrementalTable{table: t, schema: schema}
	if l.verifyConn, err = dialNetfilter(); err != nil {
		return nil, errors.Join(err, t.Close())
	}
	l.reset()
	return l, nil
}

// Protect keeps other programs from changing the table, even by a flush of the whole rule set. The kernel then deletes
// the table at Close or when the process ends. Call it before the first Commit. It needs Linux 5.12.
func (l *IncrementalTable) Protect() { l.table.owned = true }

func (l *IncrementalTable) reset() {
	l.cacheValid, l.elementsBySet, l.encodedRulesByChain = false, map[string]*itemStore{}, map[string][][]byte{}
	l.chains = &itemStore{items: map[string]*Item{}}
	for _, s := range l.schema.Sets {
		l.elementsBySet[s.Name] = &itemStore{items: map[string]*Item{}}
	}
	for name, c := range l.schema.Chains {
		l.HoldChain(name, c.Rules)
	}
}

// Hold adds a reference to an element in one of the schema's sets. The value is a Tuple, a chain name or, in a plain
// set, a comment of at most 127 bytes. If an element has several references, the latest value wins.
func (l *IncrementalTable) Hold(set string, key Tuple, value string) *Item {
	return l.elementsBySet[set].getOrCreateItem(key).addRef(value)
}

// HoldChain adds a reference to a chain and sets its rules.
func (l *IncrementalTable) HoldChain(name string, rules []TableRule) *Item {
	var fingerprints []byte
	encoded := make([][]byte, len(rules))
	for i, r := range rules {
		w := attrEncoder{b: (&TableRule{Matches: r.Matches}).encode()}
		sum := sha256.Sum256(append([]byte(r.Comment), w.b...))
		p := fingerprint(sum[:])
		w.attr(unix.NFTA_RULE_USERDATA, encodeRuleUserData(r.Comment, p))
		encoded[i], fingerprints = w.b, append(fingerprints, p[:]...)
	}
	l.encodedRulesByChain[name] = encoded
	return l.chains.getOrCreateItem([]byte(name)).addRef(string(fingerprints))
}

// Value returns the desired value of a referenced element, or else its last known value in the kernel.
func (l *IncrementalTable) Value(set string, key Tuple) (string, bool) {
	switch it := l.elementsBySet[set].items[string(key)]; {
	case it == nil:
		return "", false
	case it.refCount > 0:
		return it.desiredValue, true
	default:
		return it.kernelValue, it.inKernel
	}
}

// Size counts elements and chains.
func (l *IncrementalTable) Size() int {
	n := len(l.chains.items)
	for _, a := range l.elementsBySet {
		n += len(a.items)
	}
	return n
}

// Commit writes the pending changes in one transaction. After an error the kernel is unchanged, and the next Commit
// retries.
func (l *IncrementalTable) Commit() error {
	if l.cacheValid && l.write() == nil {
		return nil
	}
	if err := l.Read(); err != nil { // Another program may have modified the table.
		return err
	}
	err := l.write()
	if err != nil && l.schemaInstalled { // An incremental repair failed, so recreate the table.
		l.assumeEmpty()
		err = l.write()
	}
	if err == nil {
		return nil
	}
	l.cacheValid = false
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) {
		err = fmt.Errorf("%w: the kernel may lack one of the modules nft_*", err)
	}
	return fmt.Errorf("write nf_tables table %s %s: %w", l.table.family.nftName(), l.table.name, err)
}

// Mended reports whether, since the last call, a Commit had changes to write after a Read. That includes a Read made
// by Commit itself.
func (l *IncrementalTable) Mended() (repaired bool) {
	repaired, l.repairedDrift = l.repairedDrift, false
	return repaired
}

// Exists reports whether the kernel has a table of this name, regardless of who created it.
func (l *IncrementalTable) Exists() (bool, error) { return l.table.Exists() }

// Delete removes the table, regardless of who created it, and drops all references.
func (l *IncrementalTable) Delete() error {
	l.reset()
	return l.table.Delete()
}

// Close closes the sockets; the table stays.
func (l *IncrementalTable) Close() error { return errors.Join(l.table.Close(), l.verifyConn.close()) }
