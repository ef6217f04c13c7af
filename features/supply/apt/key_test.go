package apt

import (
	"regexp"
	"testing"
)

func TestSign_WritesAnArmorChecksum(t *testing.T) {
	key, err := NewKey("a name", []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	signed, err := key.Sign(Release("here", Epoch))
	if !regexp.MustCompile(`\n=[A-Za-z0-9+/]{4}\n-----END PGP SIGNATURE-----\n$`).Match(signed) {
		t.Errorf("got %s (%v), want a checksum line before the end of the armor", signed, err)
	}
}
