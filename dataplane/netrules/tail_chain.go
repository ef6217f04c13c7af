package netrules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// TailChain is a chain in the iptables filter table that is called from the end of a built-in chain: after other
// programs' rules, but before a catch-all DROP or REJECT. It can accept traffic that the default policy of Docker or
// ufw would drop, which an accept in a separate Table cannot do. Traffic that the operator blocks explicitly stays
// blocked.
//
// The chain is identified by its name, regardless of who created it. The methods use the network namespace of the
// calling thread.
type TailChain struct {
	Family      Family
	Hook, Chain string // Hook is INPUT, FORWARD or OUTPUT; Chain must start with TRIPOD-
	Comment     string // the comment of the jump rule
	Rules       []Rule // may match addresses, protocol, port, mark and state; empty removes the chain
}

// Ensure installs the chain and its jump rule, writing only the differences. If iptables-legacy is in use, it installs
// them there too, because every packet must pass both rule sets.
func (t TailChain) Ensure() error {
	err := t.withRetry(func(w *Writer) error {
		d, generation, err := t.diffFromKernel(w)
		if err != nil {
			return err
		}
		return w.write(context.Background(), d, generation)
	})
	return errors.Join(err, t.ensureLegacy())
}

// Intact reports whether nf_tables already has the desired chain and jump rule. It reads a few chains, and none of the
// Service chains.
func (t TailChain) Intact() (intact bool, err error) {
	err = t.withRetry(func(w *Writer) error {
		d, _, err := t.diffFromKernel(w)
		intact = err == nil && len(d.ops()) == 0
		return err
	})
	return intact, err
}

// withRetry calls f with a temporary Writer, and retries if the rule set changes concurrently.
func (t TailChain) withRetry(f func(*Writer) error) error {
	w, err := openWriter(t.Family, Base{})
	if err != nil {
		return err
	}
	defer w.Close()
	for range 10 {
		if err = f(w); !errors.Is(err, errDumpInterrupted) && !errors.Is(err, unix.ERESTART) && !errors.Is(err, unix.ENOENT) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("%stables chain %s: %w", t.Family.nftName(), t.Chain, err)
	}
	return nil
}

func (t TailChain) jumpRule() Rule {
	return Rule{Comment: t.Comment, Do: Action{Verb: Jump, Chain: t.Chain}}
}

// diffFromKernel computes the diff from the kernel's state to the desired state. If generation is not 0, the diff is valid
// only for that generation.
func (t TailChain) diffFromKernel(w *Writer) (d *diff, generation uint32, err error) {
	hook, own := chainKey{"filter", t.Hook}, chainKey{"filter", t.Chain}
	list := func(chain string) []kernelRule {
		rules, e := w.conn.listRules(t.Family, chainKey{"filter", chain})
		err = errors.Join(err, e)
		return rules
	}
	exists := func(key chainKey) bool {
		found, e := w.conn.chainExists(t.Family, key)
		err = errors.Join(err, e)
		return found
	}
	now, err := w.conn.rulesetGeneration()
	w.cachedChains = map[chainKey]*cachedChain{}
	d = newDiff(w)
	rules, have := list(t.Hook), list(t.Chain)
	at, surplus := t.findJumpPosition(rules, list)
	for _, i := range surplus {
		d.deleteEntries = append(d.deleteEntries, op{verb: opDelRule, key: hook, handle: rules[i].handle})
	}
	if len(t.Rules) == 0 {
		if len(have) > 0 || exists(own) {
			d.dropChain(own)
		}
		return d, 0, err
	}
	if len(rules) == 0 && !exists(hook) {
		generation = now // Do not create the built-in chain if another program has done so meanwhile, with its own policy.
		d.tables = []op{{verb: opNewTable, key: hook}, {verb: opNewBaseChain, key: hook}}
	}
	if len(have) > 0 {
		h := &cachedChain{}
		for _, r := range have {
			h.fingerprints = append(h.fingerprints, r.hash)
		}
		w.cachedChains[own] = h
	}
	d.ensureChain("", Chain{Table: own.table, Name: own.name, Rules: t.Rules})
	if jump := t.jumpRule(); at >= 0 {
		o := op{verb: opAppend, key: hook, rule: jump.encode(t.Family), describe: jump.String}
		if at < len(rules) {
			o.verb, o.handle = opInsert, rules[at].handle
		}
		d.addEntries = append(d.addEntries, o)
	}
	return d, generation, err
}

// findJumpPosition returns the index in the built-in chain at which to insert the jump (-1 if no insertion is needed), and the
// indexes of the jumps to delete.
func (t TailChain) findJumpPosition(rules []kernelRule, list func(chain string) []kernelRule) (at int, surplus []int) {
	at, correct := -1, -1
	if len(t.Rules) > 0 {
		if at = slices.IndexFunc(rules, func(r kernelRule) bool { return isCatchAllDeny(r, list, 0) }); at < 0 {
			at = len(rules)
		}
		for i := at - 1; i >= 0 && strings.HasPrefix(rules[i].jumpTarget, "TRIPOD-"); i-- { // Any order among Tripod's jumps is fine.
			if rules[i].jumpTarget == t.Chain {
				at, correct = -1, i
			}
		}
	}
	for i, r := range rules {
		if r.jumpTarget == t.Chain && i != correct {
			surplus = append(surplus, i)
		}
	}
	return at, surplus
}

// passThroughChainPrefixes are name prefixes of chains that are known not to be catch-all drops. ufw-not-local ends with a
// DROP, but packets for this host never reach it.
var passThroughChainPrefixes = []string{"KUBE-", "TRIPOD-", "CNI-", "ufw-not-local"}

// isCatchAllDeny reports whether a rule, or the chain that it jumps to, drops or rejects all packets that no specific
// rule matches.
func isCatchAllDeny(r kernelRule, list func(chain string) []kernelRule, depth int) bool {
	if r.unconditionalVerdict != Jump {
		return r.unconditionalVerdict == Drop || r.unconditionalVerdict == Reject
	}
	if depth > 4 || slices.ContainsFunc(passThroughChainPrefixes, func(p string) bool { return strings.HasPrefix(r.jumpTarget, p) }) {
		return false
	}
	for _, r := range list(r.jumpTarget) {
		if r.unconditionalVerdict == Accept || r.unconditionalVerdict == Return {
			return false
		}
		if isCatchAllDeny(r, list, depth+1) {
			return true
		}
	}
	return false
}
