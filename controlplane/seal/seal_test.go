package seal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func newTestContents(t *testing.T) (c Contents, secret string) {
	t.Helper()
	secret, public, err := NewRecoveryKey()
	if err != nil {
		t.Fatal(err)
	}
	g, err := pki.FirstGeneration(time.Now().AddDate(-1, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	return Contents{Format: formatVersion, Cluster: peer.DefaultCluster(), Authorities: []pki.Generation{g}, Encryption: []byte("keys"), Recovery: []string{public}}, secret
}

func mustSeal(t *testing.T, c Contents) []byte {
	t.Helper()
	b, err := Seal(c)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestOpen_WithCAOrRecoveryKey(t *testing.T) {
	c, secret := newTestContents(t)
	old := c.Authorities[0]
	next, err := pki.NextGeneration(c.Authorities, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.Authorities = []pki.Generation{next, old}
	doc := mustSeal(t, c)
	recovery, err := ParseRecoveryKey(secret)
	if err != nil {
		t.Fatal(err)
	}
	for name, id := range map[string]age.Identity{
		"the recovery key":                     recovery,
		"a peer with the new CAs":              ClusterIdentity(&next.Bundle),
		"a peer that missed the rotation":      ClusterIdentity(&old.Bundle),
		"both generations and an empty bundle": ClusterIdentity(&pki.Bundle{}, &old.Bundle, &next.Bundle),
	} {
		got, err := Open(doc, id)
		if err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%s: got different contents or the error %v", name, err)
		}
	}
	// The document is a standard age file, so the age library decrypts it without this package.
	id, err := age.ParseX25519Identity(secret)
	if err != nil {
		t.Fatal(err)
	}
	r, err := age.Decrypt(bytes.NewReader(doc), id)
	if err != nil {
		t.Fatal(err)
	}
	if plain, err := io.ReadAll(r); err != nil || !bytes.Contains(plain, []byte(`"serviceCIDR"`)) {
		t.Errorf("got no serviceCIDR in the plaintext (error: %v)", err)
	}
}

func TestOpen_RejectsOtherKeys(t *testing.T) {
	c, _ := newTestContents(t)
	other, otherSecret := newTestContents(t)
	doc := mustSeal(t, c)
	otherKey, err := ParseRecoveryKey(otherSecret)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(doc, otherKey, ClusterIdentity(&other.Authorities[0].Bundle)); !errors.Is(err, ErrNoKey) {
		t.Errorf("got %v, want ErrNoKey", err)
	}
	if _, err := Open(doc); !errors.Is(err, ErrNoKey) {
		t.Errorf("got %v, want ErrNoKey", err)
	}
	for _, secret := range []string{"serviceCIDR", "PRIVATE KEY", "keys"} {
		if bytes.Contains(doc, []byte(secret)) {
			t.Errorf("the document shows %q", secret)
		}
	}
	if s := fmt.Sprintf("%v %+v %#v", c, c, &c); strings.Contains(s, "PRIVATE") || strings.Contains(s, "keys") || len(s) > 200 {
		t.Errorf("formatting the contents reveals secrets: %s", s)
	}
}

func TestOpen_CorruptDocument(t *testing.T) {
	c, _ := newTestContents(t)
	doc := mustSeal(t, c)
	id := ClusterIdentity(&c.Authorities[0].Bundle)
	for name, b := range map[string][]byte{
		"nothing":       nil,
		"text":          []byte("hello"),
		"half of it":    doc[:len(doc)/2],
		"a flipped bit": append(bytes.Clone(doc[:len(doc)-1]), doc[len(doc)-1]^1),
	} {
		if _, err := Open(b, id); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", name, err)
		}
	}
	if _, err := Seal(Contents{}); err == nil || !strings.Contains(err.Error(), "needs the CAs") {
		t.Errorf("a document without CAs: got %v, want an error with \"needs the CAs\"", err)
	}
}

func TestParseRecoveryKey_AcceptedFormats(t *testing.T) {
	c, secret := newTestContents(t)
	_, another := newTestContents(t)
	doc := mustSeal(t, c)
	wrapped := secret[:20] + "\n" + secret[20:40] + " " + secret[40:]
	for name, text := range map[string]string{
		"as printed":        secret + "\n",
		"Windows":           "\ufeff" + secret + "\r\n\r\n",
		"age-keygen's file": "# created: 2026-12-20T08:00:00Z\n# public key: " + c.Recovery[0] + "\n" + secret + "\n",
		"lower case":        strings.ToLower(secret),
		"typed in groups":   "  " + wrapped + "  ",
		"quoted":            `"` + secret + `"`,
		"several keys":      another + "\n" + secret + "\n",
		"trailing comment":  secret + " # in the safe",
		"note below":        secret + "\n\nCluster in hall A\n",
		"note beside":       secret + " (hall A)",
		"notes around":      "Recovery key:\n  " + wrapped + "\nKeep it safe.\n",
		"keys with notes":   another + " old\n" + secret + "- new\n",
	} {
		id, err := ParseRecoveryKey(text)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if _, err := Open(doc, id); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, bad := range map[string]struct{ text, want string }{
		"nothing":         {"\n", "no recovery key found"},
		"the public half": {c.Recovery[0], "the public half"},
		"one letter less": {secret[:len(secret)-1], "mistyped"},
		"one more":        {secret + "Q", "mistyped"},
		"cut, and a note": {secret[:len(secret)-1] + "\nCluster in hall A", "mistyped"},
		"a comment":       {"# " + secret, "no recovery key found"},
	} {
		_, err := ParseRecoveryKey(bad.text)
		if err == nil || !strings.Contains(err.Error(), bad.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, bad.want)
		} else if strings.Contains(err.Error(), secret[20:30]) {
			t.Errorf("%s: the error contains the key: %v", name, err)
		}
	}
}

func TestExtractRecoveryKeys_DropsOtherText(t *testing.T) {
	_, secret := newTestContents(t)
	got, err := ExtractRecoveryKeys(strings.ToLower(secret) + "\n" + strings.Repeat("A long note. ", 1000))
	if err != nil || got != secret+"\n" {
		t.Errorf("got %d bytes and %v, want only the key", len(got), err)
	}
}
