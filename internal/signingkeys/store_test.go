package signingkeys

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/apt"
	st "github.com/tripod-cluster/tripod/supply/supplytest"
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
	_, err = s.Add(s.Root+packagedKeyring, supply.TripodScope)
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
