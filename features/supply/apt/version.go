package apt

import (
	"cmp"
	"strings"
)

// Compare orders two versions as dpkg does (Policy, 5.6.12).
func Compare(a, b string) int {
	x, y := splitVersion(a), splitVersion(b)
	return cmp.Or(comparePart(x[0], y[0]), comparePart(x[1], y[1]), comparePart(x[2], y[2]))
}

// splitVersion returns the epoch, upstream version and Debian revision.
func splitVersion(v string) (p [3]string) {
	if epoch, rest, ok := strings.Cut(v, ":"); ok {
		p[0], v = epoch, rest
	}
	if p[1] = v; strings.Contains(v, "-") {
		i := strings.LastIndex(v, "-")
		p[1], p[2] = v[:i], v[i+1:]
	}
	return p
}

func comparePart(a, b string) int {
	for a != "" || b != "" {
		for charOrder(a) != 0 || charOrder(b) != 0 {
			if c := cmp.Compare(charOrder(a), charOrder(b)); c != 0 {
				return c
			}
			a, b = a[1:], b[1:]
		}
		var x, y string
		x, a = cutNumber(a)
		y, b = cutNumber(b)
		if c := cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y)); c != 0 {
			return c
		}
	}
	return 0
}

// charOrder returns the sort key of the first character. A tilde sorts first, then the end of the string or a digit,
// then letters, then all other characters.
func charOrder(s string) int {
	switch {
	case s == "" || s[0] >= '0' && s[0] <= '9':
		return 0
	case s[0] == '~':
		return -1
	case s[0]|0x20 >= 'a' && s[0]|0x20 <= 'z':
		return int(s[0])
	}
	return int(s[0]) + 256
}

func cutNumber(s string) (digits, rest string) {
	rest = strings.TrimLeft(s, "0123456789")
	return strings.TrimLeft(s[:len(s)-len(rest)], "0"), rest
}
