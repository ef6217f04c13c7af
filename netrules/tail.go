package netrules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Tail is a chain of iptables' table filter that a built-in chain leads to after all rules of others, but a last one
// that refuses the rest. It is the place to accept what the policy of Docker or ufw would drop, which an accept in a
// Table cannot do; what an operator refuses by name stays refused.
//
// A Tail is known by its chain's name, whoever wrote it. Its methods work in the network namespace of the calling thread.
type Tail struct {
	Family      Family
	Hook, Chain string // INPUT, FORWARD or OUTPUT; a name that begins with TRIPOD-
	Comment     string // of the jump
	Rules       []Rule // by addresses, protocol, port, mark and state; none: the chain is not wanted
}

// Keep makes the kernel hold the Tail, and writes only what differs. Where legacy iptables are in use, they get it too:
// both kinds have their say on every packet.
func (t Tail) Keep() error {
	err := t.with(func(w *Writer) error {
		d, generation, err := t.changes(w)
		if err != nil {
			return err
		}
		return w.write(context.Background(), d, generation)
	})
	return errors.Join(err, t.keepLegacy())
}

// Intact says whether Keep would have nothing to write to nf_tables. It reads a few chains, not those of Services.
func (t Tail) Intact() (intact bool, err error) {
	err = t.with(func(w *Writer) error {
		d, _, err := t.changes(w)
		intact = err == nil && len(d.ops()) == 0
		return err
	})
	return intact, err
}

// with calls f again while others change the tables under it.
func (t Tail) with(f func(*Writer) error) error {
	w, err := Open(t.Family, Base{})
	if err != nil {
		return err
	}
	defer w.Close()
	for range 10 {
		if err = f(w); !errors.Is(err, errInterrupted) && !errors.Is(err, unix.ERESTART) && !errors.Is(err, unix.ENOENT) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("%stables chain %s: %w", t.Family.ip(), t.Chain, err)
	}
	return nil
}

func (t Tail) jump() Rule { return Rule{Comment: t.Comment, Do: Action{Verb: Jump, Chain: t.Chain}} }

// changes leads from what the kernel holds to the Tail; generation, unless 0, is the only one that they are right for.
func (t Tail) changes(w *Writer) (d *diff, generation uint32, err error) {
	hook, own := chainKey{"filter", t.Hook}, chainKey{"filter", t.Chain}
	list := func(chain string) []kernelRule {
		rules, e := w.c.rulesOf(t.Family, chainKey{"filter", chain})
		err = errors.Join(err, e)
		return rules
	}
	exists := func(key chainKey) bool {
		is, e := w.c.chainExists(t.Family, key)
		err = errors.Join(err, e)
		return is
	}
	now, err := w.c.generation()
	w.have = map[chainKey]*held{}
	d = newDiff(w)
	rules, have := list(t.Hook), list(t.Chain)
	at, surplus := t.place(rules, list)
	for _, i := range surplus {
		d.unlead = append(d.unlead, op{verb: opDelRule, key: hook, handle: rules[i].handle})
	}
	if len(t.Rules) == 0 {
		if len(have) > 0 || exists(own) {
			d.dropChain(own)
		}
		return d, 0, err
	}
	if len(rules) == 0 && !exists(hook) {
		generation = now // making it sets its policy: not if somebody has made it meanwhile
		d.tables = []op{{verb: opTable, key: hook}, {verb: opHook, key: hook}}
	}
	if len(have) > 0 {
		h := &held{}
		for _, r := range have {
			h.prints = append(h.prints, r.print)
		}
		w.have[own] = h
	}
	d.ordered("", Chain{Table: own.table, Name: own.name, Rules: t.Rules})
	if jump := t.jump(); at >= 0 {
		o := op{verb: opAppend, key: hook, rule: jump.encode(t.Family), text: jump.String}
		if at < len(rules) {
			o.verb, o.handle = opInsert, rules[at].handle
		}
		d.lead = append(d.lead, o)
	}
	return d, generation, err
}

// place says before which of the hook's rules a jump is to be put (-1: none is needed), and which jumps are to go.
func (t Tail) place(rules []kernelRule, list func(chain string) []kernelRule) (at int, surplus []int) {
	at, right := -1, -1
	if len(t.Rules) > 0 {
		if at = slices.IndexFunc(rules, func(r kernelRule) bool { return refusesAll(r, list, 0) }); at < 0 {
			at = len(rules)
		}
		for i := at - 1; i >= 0 && strings.HasPrefix(rules[i].jump, "TRIPOD-"); i-- { // Tails do not vie for the end
			if rules[i].jump == t.Chain {
				at, right = -1, i
			}
		}
	}
	for i, r := range rules {
		if r.jump == t.Chain && i != right {
			surplus = append(surplus, i)
		}
	}
	return at, surplus
}

// passed begin the names of chains that are known to let packets go on. ufw-not-local ends with a DROP that nothing
// for this host comes to.
var passed = []string{"KUBE-", "TRIPOD-", "CNI-", "ufw-not-local"}

// refusesAll tells whether a rule, or the chain that it leads to, refuses whatever it has no word on.
func refusesAll(r kernelRule, list func(chain string) []kernelRule, depth int) bool {
	if r.always != Jump {
		return r.always == Drop || r.always == Reject
	}
	if depth > 4 || slices.ContainsFunc(passed, func(p string) bool { return strings.HasPrefix(r.jump, p) }) {
		return false
	}
	for _, r := range list(r.jump) {
		if r.always == Accept || r.always == Return {
			return false
		}
		if refusesAll(r, list, depth+1) {
			return true
		}
	}
	return false
}
