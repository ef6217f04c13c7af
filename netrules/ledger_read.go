package netrules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"

	"golang.org/x/sys/unix"
)

// Read finds out what the kernel has. The next Commit writes what is held and not there, and removes what nobody holds.
func (l *Ledger) Read() (err error) {
	const attempts = 20
	for range attempts {
		if err = l.read(); !errors.Is(err, errInterrupted) && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EAGAIN) {
			break
		}
	}
	if l.known = err == nil; err != nil {
		return fmt.Errorf("read nf_tables table %s %s: %w", l.t.family.ip(), l.t.name, err)
	}
	return nil
}

// Drifted says whether anybody else has written to any table since Read. It costs one small request.
func (l *Ledger) Drifted() (bool, error) {
	gen, err := l.t.c.generation()
	if err != nil {
		return false, fmt.Errorf("ask for the nf_tables generation: %w", err)
	}
	return gen != l.gen, nil
}

// Gone says whether the table was removed, flushed or replaced by a saved copy. It reads one chain.
func (l *Ledger) Gone() (bool, error) {
	prints, err := l.readRules(l.frame.Witness)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return false, fmt.Errorf("look for nf_tables table %s: %w", l.t.name, err)
	}
	return string(prints[l.frame.Witness]) != l.chains.items[l.frame.Witness].want, nil
}

// forget takes it that the kernel has nothing.
func (l *Ledger) forget() {
	l.framed = false
	l.chains.forget()
	for _, a := range l.sets {
		a.forget()
	}
}

func (a *account) forget() {
	for _, it := range a.items {
		it.there = false
		it.touch()
	}
}

func (a *account) found(key, value []byte) {
	it := a.item(key)
	if it.there = true; it.have != string(value) {
		it.have = string(value)
	}
}

func (l *Ledger) read() (err error) {
	l.forget()
	l.reread = true
	if l.gen, err = l.t.c.generation(); err != nil {
		return err
	}
	chains, framed, err := l.readFrame()
	if err != nil || !framed {
		return err
	}
	prints, err := l.readRules("")
	if err != nil {
		return err
	}
	for _, name := range chains {
		l.chains.found([]byte(name), prints[name])
	}
	for _, s := range l.frame.Sets {
		if s.Timed == 0 {
			if err := l.readElements(s); err != nil {
				return err
			}
		}
	}
	l.framed = true
	return nil
}

// readFrame lists the table's chains, and says whether it is in force with the frame's sets and no hooks but the frame's.
func (l *Ledger) readFrame() (chains []string, framed bool, err error) {
	t := l.t
	err = t.c.dump(unix.NFT_MSG_GETTABLE, t.family, nil, func(b []byte) {
		if cstring(attributeAt(b, unix.NFTA_TABLE_NAME)) == t.name {
			framed = numberAt(b, unix.NFTA_TABLE_FLAGS)&unix.NFT_TABLE_F_DORMANT == 0
		}
	})
	if err != nil || !framed {
		return nil, false, err
	}
	err = t.c.dump(unix.NFT_MSG_GETCHAIN, t.family, nil, func(b []byte) {
		if cstring(attributeAt(b, unix.NFTA_CHAIN_TABLE)) != t.name {
			return
		}
		name, hook := cstring(attributeAt(b, unix.NFTA_CHAIN_NAME)), attributeAt(b, unix.NFTA_CHAIN_HOOK)
		chains = append(chains, name)
		if want := l.frame.Chains[name].Hook; want != nil || hook != nil {
			have := Hook{cstring(attributeAt(b, unix.NFTA_CHAIN_TYPE)), numberAt(hook, unix.NFTA_HOOK_HOOKNUM), int32(numberAt(hook, unix.NFTA_HOOK_PRIORITY))}
			framed = framed && want != nil && *want == have && numberAt(b, unix.NFTA_CHAIN_POLICY) == 1 // NF_ACCEPT
		}
	})
	if err != nil {
		return nil, false, err
	}
	want, have := map[string]setShape{}, map[string]setShape{}
	for _, s := range l.frame.Sets {
		want[s.Name] = s.shape()
	}
	var of buffer
	of.str(unix.NFTA_SET_TABLE, t.name)
	err = t.c.dump(unix.NFT_MSG_GETSET, t.family, of.b, func(b []byte) {
		have[cstring(attributeAt(b, unix.NFTA_SET_NAME))] = setShape{numberAt(b, unix.NFTA_SET_FLAGS), numberAt(b, unix.NFTA_SET_KEY_TYPE), numberAt(b, unix.NFTA_SET_DATA_TYPE)}
	})
	return chains, framed && maps.Equal(want, have), err
}

// list is a dump within the table. That others write meanwhile is no error, or a long one might never end: if it was to
// this table, Drifted tells.
func (l *Ledger) list(msg uint16, of buffer, f func([]byte)) error {
	if err := l.t.c.dump(msg, l.t.family, of.b, f); !errors.Is(err, errInterrupted) {
		return err
	}
	return nil
}

// readRules gives the fingerprints of one chain's rules, or with "" of every chain's.
func (l *Ledger) readRules(chain string) (map[string][]byte, error) {
	var of buffer
	of.str(unix.NFTA_RULE_TABLE, l.t.name)
	if chain != "" {
		of.str(unix.NFTA_RULE_CHAIN, chain)
	}
	prints := map[string][]byte{}
	return prints, l.list(unix.NFT_MSG_GETRULE, of, func(b []byte) {
		name := cstring(attributeAt(b, unix.NFTA_RULE_CHAIN))
		p, _ := printOf(attributeAt(b, unix.NFTA_RULE_USERDATA))
		prints[name] = append(prints[name], p[:]...)
	})
}

func (l *Ledger) readElements(s SetType) error {
	var of buffer
	of.str(unix.NFTA_SET_ELEM_LIST_TABLE, l.t.name)
	of.str(unix.NFTA_SET_ELEM_LIST_SET, s.Name)
	a := l.sets[s.Name]
	return l.list(unix.NFT_MSG_GETSETELEM, of, func(b []byte) {
		attributes(attributeAt(b, unix.NFTA_SET_ELEM_LIST_ELEMENTS), func(_ uint16, e []byte) {
			var value []byte
			if s.Value != nil {
				value = attributeAt(e, unix.NFTA_SET_ELEM_DATA, unix.NFTA_DATA_VALUE)
			} else if s.Verdicts {
				value = []byte(cstring(attributeAt(e, unix.NFTA_SET_ELEM_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CHAIN)))
			} else if comment := attributeAt(e, unix.NFTA_SET_ELEM_USERDATA); len(comment) > 2 {
				value = comment[2 : len(comment)-1]
			}
			a.found(attributeAt(e, unix.NFTA_SET_ELEM_KEY, unix.NFTA_DATA_VALUE), value)
		})
	})
}

func numberAt(b []byte, typ uint16) uint32 {
	if data := attributeAt(b, typ); len(data) == 4 {
		return binary.BigEndian.Uint32(data)
	}
	return 0
}
