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
	c, err := dialNetfilter()
	if err != nil {
		return 0, err
	}
	defer c.close() //nolint:errcheck // The socket was only used for reading.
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
	var sel attrEncoder
	sel.str(unix.NFTA_RULE_TABLE, key.table)
	sel.str(unix.NFTA_RULE_CHAIN, key.name)
	err = c.dump(unix.NFT_MSG_GETRULE, f, sel.b, func(b []byte) {
		_, r := parseRule(b)
		r.unconditionalVerdict = unconditionalVerdict(attributeAt(b, unix.NFTA_RULE_EXPRESSIONS))
		rules = append(rules, r)
	})
	return rules, err
}

func (c *conn) chainExists(f Family, key chainKey) (exists bool, err error) {
	err = c.dump(unix.NFT_MSG_GETCHAIN, f, nil, func(b []byte) {
		exists = exists || key == chainKey{cstring(attributeAt(b, unix.NFTA_CHAIN_TABLE)), cstring(attributeAt(b, unix.NFTA_CHAIN_NAME))}
	})
	return exists, err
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
