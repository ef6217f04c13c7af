package apt

import (
	"bytes"
	"cmp"
	"errors"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCompare_MatchesDpkg(t *testing.T) {
	prerequisite.Programs(t, "dpkg")
	r := rand.New(rand.NewPCG(1, 2))
	version := func() string {
		v := []string{"", "", "1:", "0:"}[r.IntN(4)] + "1"
		for range r.IntN(4) {
			v += []string{"0", "9", "10", ".", "~", "+", "a", "Z", "-1", "-0"}[r.IntN(10)]
		}
		return v
	}
	for range 300 {
		a, b := version(), version()
		if relation := []string{"lt", "eq", "gt"}[Compare(a, b)+1]; exec.Command("dpkg", "--compare-versions", a, relation, b).Run() != nil {
			t.Errorf("Compare reports %s %s %s, but dpkg disagrees", a, relation, b)
		}
	}
}

func TestKey_DeterministicAndVerifiable(t *testing.T) {
	sign := func(secret string) (public, signed []byte) {
		k, err := NewKey("a name", []byte(secret))
		public, publicErr := k.Public()
		signed, signErr := k.Sign(Release("here", Epoch, File{"Packages", 1, "ab"}))
		if err := errors.Join(err, publicErr, signErr); err != nil {
			t.Fatal(err)
		}
		return public, signed
	}
	public, signed := sign("secret")
	if again, signedAgain := sign("secret"); !bytes.Equal(public, again) || !bytes.Equal(signed, signedAgain) {
		t.Error("the same secret produced a different key or signature")
	}
	// Hosts store the public key, so it must not change with the version of the OpenPGP library.
	if k, _ := NewKey("a name", []byte("secret")); k.Fingerprint() != "6610BC5ADC87FB578D80F1CD80EA77F1C449737C" {
		t.Errorf("got fingerprint %s, want the pinned one", k.Fingerprint())
	}
	var ring Keyring
	if err := ring.Add(public); err != nil {
		t.Fatal(err)
	}
	if text, _, err := ring.Open(signed); err != nil || len(Files(text)) != 1 || Files(text)[0] != (File{"Packages", 1, "ab"}) {
		t.Errorf("got %q, %v; want a Release file that lists Packages", text, err)
	}
	if _, _, err := ring.Open(bytes.Replace(signed, []byte(" ab "), []byte(" ac "), 1)); err == nil || !strings.Contains(err.Error(), "signature verification failed") {
		t.Errorf("a changed text: got %v, want an error with \"signature verification failed\"", err)
	}
	if _, other := sign("other"); !errors.Is(func() error { _, _, err := ring.Open(other); return err }(), ErrUnknownKey) {
		t.Error("a signature by an untrusted key did not return ErrUnknownKey")
	}
}

func TestEntry_OffersPhasedUpdateToEveryHost(t *testing.T) {
	got := Entry("Package: libc6\nPhased-Update-Percentage: 10\nVersion: 3\n", File{Path: "a.deb", Size: 1, SHA256: "ab"})
	if want := "Package: libc6\nVersion: 3\nFilename: a.deb\nSize: 1\nSHA256: ab\n\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCompare_OrdersImageTags(t *testing.T) {
	ascending := []string{"", "1.9", "1.10", "a:1", "a:2", "latest", "v1.2", "v1.2-9", "v1.2-10", "v1.2a", "v1.9_1", "v1.10_1"}
	for i, a := range ascending {
		for j, b := range ascending {
			if got, want := Compare(a, b), cmp.Compare(i, j); got != want {
				t.Errorf("Compare(%q, %q): got %d, want %d", a, b, got, want)
			}
		}
	}
}
