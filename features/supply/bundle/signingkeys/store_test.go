package signingkeys

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func newStore(t *testing.T) Store {
	files := map[string][]byte{"text.gpg": []byte("text"), "empty.gpg": nil}
	for path, secret := range map[string]string{
		packagedKeyring: "tripod", "/usr/share/keyrings/debian-archive-keyring.gpg": "debian", "/etc/apt/trusted.gpg.d/stable.gpg": "debian",
		"/etc/apt/trusted.gpg.d/vendor.gpg": "vendor", "new.gpg": "new",
	} {
		key, err := apt.NewKey("Tripod bundles", []byte(secret))
		st.Must(t, err)
		files[path], err = key.Public()
		st.Must(t, err)
	}
	return Store{Root: st.Dir(t, files)}
}

const initialKeys = "tripod-archive-keyring=tripod debian-archive-keyring=system vendor=application"

func wantKeys(t *testing.T, s Store, want string) {
	t.Helper()
	keys, err := s.List()
	var got []string
	for _, k := range keys {
		got = append(got, fmt.Sprintf("%s=%s", k.Name, k.Scope))
	}
	if strings.Join(got, " ") != want || err != nil {
		t.Errorf("got %v (%v), want %s", got, err, want)
	}
}

func TestStore_ReplaceChangeScopeAndUndo(t *testing.T) {
	s := newStore(t)
	defer syscall.Umask(syscall.Umask(0o077))
	_, _, err := s.Replace("tripod-archive-keyring", s.Root+"/new.gpg")
	st.Must(t, err)
	wantKeys(t, s, "new=tripod debian-archive-keyring=system vendor=application")
	fi, err := os.Stat(s.Root + revokedDir)
	if st.Must(t, err); fi.Mode().Perm() != 0o755 {
		t.Errorf("got the mode %v, want a directory that the daemon can read", fi.Mode())
	}
	added, err := s.Add(s.Root+"/new.gpg", supply.ApplicationScope)
	st.Must(t, err)
	wantKeys(t, s, "debian-archive-keyring=system new=application vendor=application")
	_, err = s.Revoke(strings.ToLower(added[0].Fingerprint))
	st.Must(t, err)
	if _, err = s.Add(s.Root+packagedKeyring, supply.TripodScope); err == nil || !strings.Contains(err.Error(), "is revoked") {
		t.Errorf("got %v, want the revoked key refused", err)
	}
	_, err = s.Reinstate(s.Root+packagedKeyring, supply.TripodScope)
	st.Must(t, err)
	wantKeys(t, s, initialKeys)
}

func TestStore_BadInputChangesNothing(t *testing.T) {
	s := newStore(t)
	for _, c := range [][2]string{{"absent", "/new.gpg"}, {"vendor", "/text.gpg"}, {"vendor", "/empty.gpg"}, {"vendor", "/absent.gpg"}, {"vendor", packagedKeyring}, {"tripod-archive-keyring", packagedKeyring}} {
		if _, _, err := s.Replace(c[0], s.Root+c[1]); err == nil {
			t.Errorf("replace %s with %s: got success, want an error", c[0], c[1])
		}
	}
	if _, err := s.Add(s.Root+"/new.gpg", "all"); err == nil {
		t.Error("got success for an unknown scope, want an error")
	}
	wantKeys(t, s, initialKeys)
}

func TestStore_ReplaceCanBeRepeated(t *testing.T) {
	for _, name := range []string{"next", "tripod-archive-keyring"} {
		s := newStore(t)
		file := s.Root + "/" + name + ".gpg"
		st.Must(t, os.Rename(s.Root+"/new.gpg", file))
		for range 2 {
			_, _, err := s.Replace("tripod-archive-keyring", file)
			st.Must(t, err)
			wantKeys(t, s, name+"=tripod debian-archive-keyring=system vendor=application")
		}
		if _, _, err := s.Replace(name, s.Root+packagedKeyring); err == nil {
			t.Error("got a revoked key accepted as the successor, want an error")
		}
	}
}

func TestStore_NeverWritesPrivateKeys(t *testing.T) {
	s := newStore(t)
	entity, err := openpgp.NewEntity("site", "", "", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA})
	st.Must(t, err)
	var private, public bytes.Buffer
	st.Must(t, entity.SerializePrivate(&private, nil))
	st.Must(t, entity.Serialize(&public))
	st.Must(t, os.WriteFile(s.Root+"/secret.gpg", private.Bytes(), 0o600))
	if _, err := s.Add(s.Root+"/secret.gpg", supply.ApplicationScope); err == nil || !strings.Contains(err.Error(), "private key") {
		t.Errorf("got %v, want the private key refused", err)
	}
	wantKeys(t, s, initialKeys)

	st.Must(t, os.Rename(s.Root+"/secret.gpg", s.Root+"/etc/apt/trusted.gpg.d/secret.gpg"))
	key, err := s.Revoke("secret")
	st.Must(t, err)
	if got, err := os.ReadFile(s.Root + revokedDir + "/" + key.Fingerprint); !bytes.Equal(got, public.Bytes()) {
		t.Errorf("got a revocation of %d bytes (%v), want the %d bytes of the public key", len(got), err, public.Len())
	}
}
