package apt

import (
	"cmp"

	"pault.ag/go/debian/version"
)

// Compare orders two versions as dpkg does (Policy, 5.6.12), and returns -1, 0 or 1. It also orders text that is not a
// valid Debian version, such as the image tag v1.2.
func Compare(a, b string) int {
	return cmp.Compare(version.Compare(splitVersion(a), splitVersion(b)), 0)
}

func splitVersion(text string) (v version.Version) {
	// The library splits the text before it checks the characters.
	if err := v.UnmarshalControl(text); err != nil && v.Version == "" {
		return version.Version{Version: text}
	}
	return v
}
