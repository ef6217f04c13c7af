package power

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	corev1 "k8s.io/api/core/v1"
)

// errWrongHost means that a BMC is known to control another node, so it must be neither read nor used.
var errWrongHost = errors.New("correct the Machine's address")

type systemUUID [16]byte

// placeholderUUIDs are firmware defaults that many boards share.
var placeholderUUIDs = []string{
	"03000200-0400-0500-0006-000700080009",
	"00010203-0405-0607-0809-0a0b0c0d0e0f",
	"12345678-1234-5678-90ab-cddeefaabbcc",
	"4c4c4544-0000-2010-8020-80c04f202020",
}

// parseUUID returns the zero value, which is a placeholder, if text is not a UUID.
func parseUUID(text string) systemUUID {
	raw, err := hex.DecodeString(strings.ReplaceAll(strings.Trim(text, " {}"), "-", ""))
	if err != nil || len(raw) != len(systemUUID{}) {
		return systemUUID{}
	}
	return systemUUID(raw)
}

// byteOrders returns the UUID in the three byte orders that firmware uses: RFC 4122, SMBIOS (the first three fields are
// little-endian) and IPMI (all bytes are reversed).
func (u systemUUID) byteOrders() []systemUUID {
	smbios, ipmi := u, u
	slices.Reverse(smbios[0:4])
	slices.Reverse(smbios[4:6])
	slices.Reverse(smbios[6:8])
	slices.Reverse(ipmi[:])
	return []systemUUID{u, smbios, ipmi}
}

func (u systemUUID) matches(other systemUUID) bool { return slices.Contains(u.byteOrders(), other) }

// nodeNames returns the nodes that have the UUID. It runs for every poll of every BMC, so it does not allocate per node.
func (u systemUUID) nodeNames(nodes []*corev1.Node) (names []string) {
	var forms []string
	for _, ordered := range u.byteOrders() {
		forms = append(forms, hex.EncodeToString(ordered[:]))
	}
	for _, node := range nodes {
		text := node.Status.NodeInfo.SystemUUID
		if slices.ContainsFunc(forms, func(digits string) bool { return hasHexDigits(text, digits) }) {
			names = append(names, node.Name)
		}
	}
	return names
}

// hasHexDigits compares a UUID with lowercase digits, and ignores its case and punctuation.
func hasHexDigits(text, digits string) bool {
	for _, c := range text {
		switch {
		case c == '-', c == ' ', c == '{', c == '}':
		case digits == "" || unicode.ToLower(c) != rune(digits[0]):
			return false
		default:
			digits = digits[1:]
		}
	}
	return digits == ""
}

func (u systemUUID) isPlaceholder() bool {
	return bytes.Count(u[:], u[:1]) == len(u) || slices.ContainsFunc(placeholderUUIDs, func(text string) bool { return parseUUID(text).matches(u) })
}

// verifyIdentity returns an error unless the UUID that a BMC reported identifies node among all nodes.
func verifyIdentity(reported string, node *corev1.Node, nodes []*corev1.Node) error {
	const fixFirmware = "so it cannot be switched off safely: give the host a unique UUID with the vendor's tool, or use wakeOnLAN"
	id, own := parseUUID(reported), node.Status.NodeInfo.SystemUUID
	if id.isPlaceholder() {
		return fmt.Errorf("the BMC reports the empty or placeholder system UUID %.40q for the host, %s", reported, fixFirmware)
	}
	others := slices.DeleteFunc(id.nodeNames(nodes), func(name string) bool { return name == node.Name })
	switch matches := id.matches(parseUUID(own)); {
	case !matches && len(others) > 0:
		return fmt.Errorf("the BMC belongs to node %s, not to %s: %w", slices.Min(others), node.Name, errWrongHost)
	case !matches:
		return fmt.Errorf("the BMC reports the system UUID %.40q, but node %s has %.40q: check the Machine's address", reported, node.Name, own)
	case len(others) > 0:
		return fmt.Errorf("node %s has the same system UUID as node %s, %s; if both are the same host, delete the old Node", node.Name, slices.Min(others), fixFirmware)
	}
	return nil
}
