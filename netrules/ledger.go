package netrules

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// SetType declares a set of a Ledger.
type SetType struct {
	Name     string
	Key      Key
	Value    Key    // of a map to data
	Verdicts bool   // a map to chains
	Timed    uint32 // if not 0 rules fill it (Key.Remember), with at most so many elements, and the Ledger never looks inside
}

// Frame is the part of a Ledger's table that is always there.
type Frame struct {
	Sets   []SetType
	Chains map[string]TableChain
	// Witness is a chain with rules, by which Gone knows the table.
	Witness string
}

// Ledger keeps a table that is too large to be compared at each change, as Table does. Its callers hold and release
// single elements and chains; each is in the kernel while somebody holds it, and Commit costs what was touched. Read
// takes over what an earlier process wrote. A Ledger serves one caller at a time.
type Ledger struct {
	t      *Table // for its socket and its messages
	frame  Frame
	sets   map[string]*account
	chains *account            // a chain's value is the fingerprints of its rules
	rules  map[string][][]byte // of the chains that are held, encoded

	known  bool   // the items tell what the kernel has
	framed bool   // the kernel has the table, with the frame's sets and hooks
	gen    uint32 // the generation that our last write led to, if nobody else wrote
	reread bool   // the next write is the first after a Read
	mended bool
}

// account is the elements of one set, or the chains.
type account struct {
	items   map[string]*Item
	touched []*Item
}

// Item is an element or a chain that is held.
type Item struct {
	in         *account
	key        string
	want, have string // the value while there are holders; the kernel's, if it is there
	holders    int32
	there      bool
	touched    bool
}

func (a *account) item(key []byte) *Item {
	it := a.items[string(key)]
	if it == nil {
		it = &Item{in: a, key: string(key)}
		a.items[it.key] = it
	}
	it.touch()
	return it
}

func (it *Item) touch() {
	if !it.touched {
		it.touched, it.in.touched = true, append(it.in.touched, it)
	}
}

func (it *Item) hold(value string) *Item {
	it.holders++
	it.want = value
	return it
}

// Release gives up one hold.
func (it *Item) Release() {
	it.holders--
	it.touch()
}

// stale: what the kernel has of it must go. missing: it must be written. One with another value is both.
func (it *Item) stale() bool   { return it.there && (it.holders == 0 || it.have != it.want) }
func (it *Item) missing() bool { return it.holders > 0 && (!it.there || it.have != it.want) }

// settle notes that the kernel has what is held.
func (a *account) settle() {
	for _, it := range a.touched {
		it.touched, it.there, it.have = false, true, it.want
		if it.holders == 0 {
			delete(a.items, it.key)
		}
	}
	a.touched = nil
}

// OpenLedger makes a Ledger for the network namespace of the calling thread. Nothing is written before Commit.
func OpenLedger(f Family, name string, frame Frame) (*Ledger, error) {
	t, err := OpenTable(f, name)
	if err != nil {
		return nil, err
	}
	l := &Ledger{t: t, frame: frame}
	l.reset()
	return l, nil
}

func (l *Ledger) reset() {
	l.known, l.sets, l.rules = false, map[string]*account{}, map[string][][]byte{}
	l.chains = &account{items: map[string]*Item{}}
	for _, s := range l.frame.Sets {
		l.sets[s.Name] = &account{items: map[string]*Item{}}
	}
	for name, c := range l.frame.Chains {
		l.HoldChain(name, c.Rules)
	}
}

// Hold wants an element in one of the frame's sets. Its value is a Tuple, a chain's name or, in a plain set, a comment
// of at most 127 bytes. Of several holders the last one's counts.
func (l *Ledger) Hold(set string, key Tuple, value string) *Item {
	return l.sets[set].item(key).hold(value)
}

// HoldChain wants a chain with these rules.
func (l *Ledger) HoldChain(name string, rules []TableRule) *Item {
	var prints []byte
	encoded := make([][]byte, len(rules))
	for i, r := range rules {
		w := buffer{b: (&TableRule{Matches: r.Matches}).encode()}
		sum := sha256.Sum256(append([]byte(r.Comment), w.b...))
		p := fingerprint(sum[:])
		w.attr(unix.NFTA_RULE_USERDATA, userData(r.Comment, p))
		encoded[i], prints = w.b, append(prints, p[:]...)
	}
	l.rules[name] = encoded
	return l.chains.item([]byte(name)).hold(string(prints))
}

// Value is that of an element which is held, or else which the kernel has.
func (l *Ledger) Value(set string, key Tuple) (string, bool) {
	switch it := l.sets[set].items[string(key)]; {
	case it == nil:
		return "", false
	case it.holders > 0:
		return it.want, true
	default:
		return it.have, it.there
	}
}

// Size counts elements and chains.
func (l *Ledger) Size() int {
	n := len(l.chains.items)
	for _, a := range l.sets {
		n += len(a.items)
	}
	return n
}

// Commit makes the kernel have what is held, in one transaction. After an error the kernel has what it had, and the
// next Commit tries again.
func (l *Ledger) Commit() error {
	if l.known && l.write() == nil {
		return nil
	}
	if err := l.Read(); err != nil { // somebody else may have had a hand in it
		return err
	}
	err := l.write()
	if err != nil && l.framed { // in a way that cannot be mended piece by piece
		l.forget()
		err = l.write()
	}
	if err == nil {
		return nil
	}
	l.known = false
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) {
		err = fmt.Errorf("%w: the kernel may lack one of the modules nft_*", err)
	}
	return fmt.Errorf("write nf_tables table %s %s: %w", l.t.family.ip(), l.t.name, err)
}

// Mended says whether, since it was last asked, a Commit has had to write after a Read, its own included.
func (l *Ledger) Mended() (is bool) {
	is, l.mended = l.mended, false
	return is
}

// Exists says whether the kernel has a table of this name, whoever wrote it.
func (l *Ledger) Exists() (bool, error) { return l.t.Exists() }

// Delete removes the table, whoever wrote it, and ends every hold.
func (l *Ledger) Delete() error {
	l.reset()
	return l.t.Delete()
}

// Close closes the socket; the table stays.
func (l *Ledger) Close() error { return l.t.Close() }
