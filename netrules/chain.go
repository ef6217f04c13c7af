package netrules

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// CountRules says how many rules a chain has in the network namespace of the calling thread; 0 where it is missing.
func CountRules(f Family, table, chain string) (int, error) {
	c, err := dial()
	if err != nil {
		return 0, err
	}
	defer c.close() //nolint:errcheck // it was only read from
	for {
		rules, err := c.rulesOf(f, chainKey{table, chain})
		if err == nil {
			return len(rules), nil
		}
		if !errors.Is(err, errInterrupted) {
			return 0, fmt.Errorf("list chain %s of nf_tables table %s %s: %w", chain, f.ip(), table, err)
		}
	}
}

// rulesOf lists one chain; one that is missing has no rules.
func (c *conn) rulesOf(f Family, key chainKey) (rules []kernelRule, err error) {
	var sel buffer
	sel.str(unix.NFTA_RULE_TABLE, key.table)
	sel.str(unix.NFTA_RULE_CHAIN, key.name)
	err = c.dump(unix.NFT_MSG_GETRULE, f, sel.b, func(b []byte) {
		_, r := parseRule(b)
		r.always = alwaysOf(attributeAt(b, unix.NFTA_RULE_EXPRESSIONS))
		rules = append(rules, r)
	})
	return rules, err
}

func (c *conn) chainExists(f Family, key chainKey) (is bool, err error) {
	err = c.dump(unix.NFT_MSG_GETCHAIN, f, nil, func(b []byte) {
		is = is || key == chainKey{cstring(attributeAt(b, unix.NFTA_CHAIN_TABLE)), cstring(attributeAt(b, unix.NFTA_CHAIN_NAME))}
	})
	return is, err
}

// alwaysOf is what a rule does with every packet; 0 if it has conditions, or no verdict.
func alwaysOf(exprs []byte) (verb Verb) {
	conditions := false
	attributes(exprs, func(_ uint16, elem []byte) {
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

// attributeAt follows nested attributes by their types; nil where one is missing.
func attributeAt(b []byte, path ...uint16) []byte {
	for _, want := range path {
		var found []byte
		attributes(b, func(typ uint16, data []byte) {
			if typ == want {
				found = data
			}
		})
		b = found
	}
	return b
}
