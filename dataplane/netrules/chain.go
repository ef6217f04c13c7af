package netrules

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// CountRules returns the number of rules in a chain, or 0 if the chain does not exist. It uses the network namespace of
// the calling thread.
func CountRules(f Family, table, chain string) (int, error) {
	counts, err := CountRulesPerChain(f, table, []string{chain})
	if err != nil {
		return 0, err
	}
	return counts[0], nil
}

// CountRulesPerChain is CountRules for several chains. It opens only one socket, which costs more than a count.
func CountRulesPerChain(f Family, table string, chains []string) ([]int, error) {
	c, err := dialNetfilter()
	if err != nil {
		return nil, err
	}
	defer c.close() //nolint:errcheck // The socket was only used for reading.
	counts := make([]int, len(chains))
	for i, chain := range chains {
		if counts[i], err = c.countRules(f, table, chain); err != nil {
			return nil, err
		}
	}
	return counts, nil
}

func (c *conn) countRules(f Family, table, chain string) (int, error) {
	for {
		rules, err := c.listRules(f, chainKey{table, chain})
		if err == nil {
			return len(rules), nil
		}
		if !errors.Is(err, errDumpInterrupted) {
			return 0, fmt.Errorf("list chain %s of nf_tables table %s %s: %w", chain, f.nftName(), table, err)
		}
	}
}

// listRules returns the rules of one chain. A missing chain is not an error.
func (c *conn) listRules(f Family, key chainKey) (rules []kernelRule, err error) {
	err = c.dump(unix.NFT_MSG_GETRULE, f, key.ruleSelector().b, func(b []byte) {
		r := parseRule(b)
		r.jumpTarget = jumpTarget(attributeAt(b, unix.NFTA_RULE_EXPRESSIONS))
		r.unconditionalVerdict = unconditionalVerdict(attributeAt(b, unix.NFTA_RULE_EXPRESSIONS))
		rules = append(rules, r)
	})
	return rules, err
}

// listFingerprints is a faster listRules that returns only handles and fingerprints. If the chain changes during the
// call, rules may be missing or repeated.
func (c *conn) listFingerprints(f Family, key chainKey) (rules []kernelRule, err error) {
	err = c.dumpIgnoringWrites(unix.NFT_MSG_GETRULE, f, key.ruleSelector().b, func(b []byte) { rules = append(rules, parseRule(b)) })
	return rules, err
}

// ruleSelector returns the attributes that restrict a request for rules to this chain.
func (k chainKey) ruleSelector() attrEncoder {
	sel := attrEncoder{b: make([]byte, 0, 64)}
	sel.str(unix.NFTA_RULE_TABLE, k.table)
	sel.str(unix.NFTA_RULE_CHAIN, k.name)
	return sel
}

// ruleExists reports whether a chain has a rule with the handle and fingerprint of r.
func (c *conn) ruleExists(f Family, key chainKey, r kernelRule) (exists bool, err error) {
	sel := key.ruleSelector()
	sel.u64(unix.NFTA_RULE_HANDLE, r.handle)
	_, err = c.get(unix.NFT_MSG_GETRULE, f, sel.b, func(b []byte) { exists = parseRule(b).hash == r.hash })
	return exists, err
}

// getChain calls found with a chain's attributes if the chain exists.
func (c *conn) getChain(f Family, key chainKey, found func([]byte)) (bool, error) {
	var sel attrEncoder
	sel.str(unix.NFTA_CHAIN_TABLE, key.table)
	sel.str(unix.NFTA_CHAIN_NAME, key.name)
	return c.get(unix.NFT_MSG_GETCHAIN, f, sel.b, found)
}

func (c *conn) chainExists(f Family, key chainKey) (bool, error) {
	return c.getChain(f, key, func([]byte) {})
}

// unconditionalVerdict returns the verdict that a rule applies to every packet, or 0 if the rule has conditions or no
// verdict.
func unconditionalVerdict(exprs []byte) (verb Verb) {
	conditions := false
	forEachAttribute(exprs, func(_ uint16, elem []byte) {
		data := attributeAt(elem, unix.NFTA_EXPR_DATA)
		switch cstring(attributeAt(elem, unix.NFTA_EXPR_NAME)) {
		case "counter", "log":
		case "match":
			conditions = conditions || cstring(attributeAt(data, unix.NFTA_MATCH_NAME)) != "comment"
		case "target":
			if cstring(attributeAt(data, unix.NFTA_TARGET_NAME)) == "REJECT" {
				verb = Reject
			}
		case "reject":
			verb = Reject
		case "immediate":
			if code := attributeAt(data, unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CODE); len(code) == 4 {
				verb = map[int32]Verb{0: Drop, 1: Accept, unix.NFT_RETURN: Return, unix.NFT_JUMP: Jump, unix.NFT_GOTO: Jump}[int32(binary.BigEndian.Uint32(code))]
			}
		default:
			conditions = true
		}
	})
	if conditions {
		return 0
	}
	return verb
}

// attributeAt returns the nested attribute at a path of attribute types, or nil if it is missing.
func attributeAt(b []byte, path ...uint16) []byte {
	for _, want := range path {
		var found []byte
		forEachAttribute(b, func(typ uint16, data []byte) {
			if typ == want {
				found = data
			}
		})
		b = found
	}
	return b
}
