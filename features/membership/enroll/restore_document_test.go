package enroll

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

// restoreInMemory runs the steps of a restore that change s, on a running peer, and returns their output.
func restoreInMemory(t *testing.T, o RestoreOptions, s, replaced *store.Store) (string, error) {
	var out strings.Builder
	printf, revision := func(format string, a ...any) { fmt.Fprintf(&out, format, a...) }, s.Revision()
	r, err := o.resolveTarget(s)
	if err != nil {
		return "", err
	}
	keys, err := o.loadKeys(t.Context(), s, r, true)
	if err == nil {
		err = o.keepSecretsReadable(t.Context(), s, keys, printf)
	}
	if err == nil {
		_, err = o.prepareState(t.Context(), s, replaced, revision, r, keys, printf)
	}
	return out.String(), err
}

// hardenedDocuments returns a document from between a rotation and a retirement, and a later one with all keys replaced.
func hardenedDocuments(t *testing.T) (old, current seal.Contents) {
	_, old, _ = newStoreWithSealedDocument(t)
	next, err := pki.NextGeneration(old.Authorities, time.Now())
	_, recovery, keyErr := seal.NewRecoveryKey()
	must(t, err, keyErr)
	old.Authorities, old.SecretKeys = []pki.Generation{next, old.Authorities[0]}, seal.SecretKeys{seal.NewSecretKey(time.Now().Add(-time.Hour))}
	return old, seal.Contents{Cluster: old.Cluster, Authorities: old.Authorities[:1], Recovery: []string{recovery}, SecretKeys: seal.SecretKeys{seal.NewSecretKey(time.Now())}}
}

func peerWithDocument(t *testing.T, document seal.Contents) RestoreOptions {
	o := RestoreOptions{Config: peer.Config{StateDir: t.TempDir()}}
	_, err := o.pkiDir().Adopt(document.Authorities, time.Now())
	sealed, sealErr := seal.Seal(document)
	must(t, err, sealErr, seal.SaveLocalCopy(o.pkiDir(), sealed), peer.WriteIdentity(o.Config.StateDir, peer.Identity{Name: "here", Cluster: document.Cluster}))
	return o
}

func stateWithDocument(t *testing.T, document seal.Contents, revision int64, values map[string]string) *store.Store {
	s := store.New(store.Options{})
	sealed, err := seal.Seal(document)
	must(t, err, s.Rebase(revision, true), putKey(s, seal.Key, sealed))
	for key, value := range values {
		must(t, putKey(s, key, []byte(value)))
	}
	return s
}

func storedValue(t *testing.T, s *store.Store, key string) []byte {
	found, err := s.Range(&pb.RangeRequest{Key: []byte(key)})
	if must(t, err); len(found.Kvs) == 0 {
		return nil
	}
	return found.Kvs[0].Value
}

func TestRestore_KeepsNewestKeysAndRetirement(t *testing.T) {
	old, current := hardenedDocuments(t)
	for _, document := range []*seal.Contents{&old, &current} {
		document.SetRecovery(seal.RecoveryRecipient{Public: document.Recovery[0], AuthenticationKey: []byte("of " + document.Recovery[0])})
	}
	restoredEarlier := stateWithDocument(t, old, 100, nil)
	must(t, restoredEarlier.Rebase(1000, true))
	for name, c := range map[string]struct {
		peer             seal.Contents
		snapshot, state  *store.Store
		wantRecoveryKeys int
	}{
		"current peer":         {current, stateWithDocument(t, old, 100, nil), stateWithDocument(t, current, 200, nil), 1},
		"peer without a store": {current, stateWithDocument(t, old, 100, nil), nil, 2},
		"second restore":       {old, stateWithDocument(t, current, 200, nil), restoredEarlier, 2},
		"peer that is behind":  {old, stateWithDocument(t, current, 200, nil), stateWithDocument(t, old, 100, nil), 2},
	} {
		o := peerWithDocument(t, c.peer)
		out, err := restoreInMemory(t, o, c.snapshot, c.state)
		got, openErr := seal.OpenAsPeer(o.pkiDir(), storedValue(t, c.snapshot, seal.Key))
		must(t, err, openErr)
		if len(got.Recovery) != c.wantRecoveryKeys || !slices.Contains(got.Recovery, current.Recovery[0]) || strings.Contains(out, "controld recovery-key") != (c.wantRecoveryKeys > 1) {
			t.Errorf("%s: got the recovery keys %q and the output %q, want %d with the newest, and a warning about any other", name, got.Recovery, out, c.wantRecoveryKeys)
		}
		for _, public := range got.Recovery {
			if key := string(got.RecoveryAuthentication[public]); key != "of "+public {
				t.Errorf("%s: got the authentication key %q, want that of %s", name, key, public)
			}
		}
		if want := slices.Concat(current.SecretKeys, old.SecretKeys); fmt.Sprint(got.SecretKeys) != fmt.Sprint(want) || len(got.Authorities) != 1 {
			t.Errorf("%s: got the encryption keys %v and %d CA generations, want %v and 1", name, got.SecretKeys, len(got.Authorities), want)
		}
	}
}

func TestRestore_KeepsRevocationsAndSiteSettings(t *testing.T) {
	cases := map[string]struct{ snapshot, current, want string }{
		admincredential.Key: {"revoked", "valid", "valid"},
		"/registry/secrets/kube-system/bootstrap-token-abcdef": {"revoked", "", ""},
		"/tripod/peer-tokens/abcdef":                           {"unused", "used", "used"},
		"/tripod/preshared-tokens/hash":                        {"", "expired", "expired"},
		"/tripod/revoked-signing-keys/hash":                    {"", "revoked", "revoked"},
		"/tripod/fencing/settings":                             {"off", "on", "on"},
		"/tripod/supply/items/added":                           {"", "image", "image"},
		"/tripod/supply/items/removed":                         {"image", "", "image"},
		"/tripod/upgrade/plan":                                 {"old", "new", "old"},
		"/registry/secrets/kube-system/a":                      {"old", "new", "old"},
	}
	old, current := hardenedDocuments(t)
	serviceCIDR := `{"apiVersion":"networking.k8s.io/v1","kind":"ServiceCIDR","metadata":{"name":"extra"},"spec":{"cidrs":["` + old.Cluster.ClusterCIDR + `"]}}`
	s, replaced := stateWithDocument(t, old, 100, map[string]string{"/registry/servicecidrs/extra": serviceCIDR}), stateWithDocument(t, current, 200, nil)
	for key, c := range cases {
		for state, value := range map[*store.Store]string{s: c.snapshot, replaced: c.current} {
			if value != "" {
				must(t, putKey(state, key, []byte(value)))
			}
		}
	}
	out, err := restoreInMemory(t, peerWithDocument(t, current), s, replaced)
	if must(t, err); !strings.Contains(out, "fencing settings") || !strings.Contains(out, "current encryption key") || !strings.Contains(out, "ServiceCIDR extra") {
		t.Errorf("got the output %q, want it to name fencing, the encryption key and the ServiceCIDR", out)
	}
	for key, c := range cases {
		got := storedValue(t, s, key)
		if strings.HasPrefix(key, "/tripod/peer-tokens/") {
			got, _ = current.SecretKeys.Decrypt(key, got) // The comparison reports a failure.
		}
		if string(got) != c.want {
			t.Errorf("%s: got %q, want %q", key, got, c.want)
		}
	}
}

func TestRestore_KeepsAdminRevocationWithoutStore(t *testing.T) {
	old, current := hardenedDocuments(t)
	o := peerWithDocument(t, current)
	must(t, admincredential.Save(o.Config.StateDir, admincredential.Series{ID: "later"}))
	for _, values := range []map[string]string{nil, {admincredential.Key: `{"id":"revoked"}`}} {
		s := stateWithDocument(t, old, 100, values)
		_, err := restoreInMemory(t, o, s, nil)
		if got := string(storedValue(t, s, admincredential.Key)); err != nil || got == values[admincredential.Key] {
			t.Errorf("got the series %q, %v, want another one than the snapshot's", got, err)
		}
	}
}

func TestRestore_OperatorKeyHasChanged(t *testing.T) {
	const key = "/registry/secrets/default/a"
	configWith := func(name string) []byte {
		return fmt.Appendf(nil, "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n"+
			"resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: %s, secret: %s}]}}]}]", name, strings.Repeat(name, 8))
	}
	for name, c := range map[string]struct {
		hostKey    string
		retiredCAs bool
		wantPrefix string // empty for a refusal
	}{
		"same key, retired CAs": {"key1", true, "k8s:enc:aesgcm:v1:key1:"},
		"rotated":               {"key2", false, "k8s:enc:aesgcm:v1:key2:"},
		"rotated, retired CAs":  {"key2", true, ""},
		"no longer configured":  {"", false, "k8s:enc:aesgcm:v1:tripod-"},
	} {
		old, current := hardenedDocuments(t)
		if old.Encryption = configWith("key1"); c.retiredCAs {
			old.Authorities = old.Authorities[1:]
		}
		s, o := stateWithDocument(t, old, 100, map[string]string{key: `{"apiVersion":"v1","kind":"Secret"}`}), peerWithDocument(t, current)
		key1, err := restorestate.LoadOperatorKeys(t.Context(), old.Encryption)
		must(t, err)
		_, _, err = restorestate.Keyring{Active: key1}.MakeReadable(t.Context(), s) // This encrypts the Secret with key1.
		if must(t, err); c.hostKey != "" {
			o.Config.EncryptionConfig = filepath.Join(t.TempDir(), "encryption.yaml")
			must(t, os.WriteFile(o.Config.EncryptionConfig, configWith(c.hostKey), 0o600))
		}
		_, err = restoreInMemory(t, o, s, nil)
		if c.wantPrefix == "" {
			if err == nil || !strings.Contains(err.Error(), key) {
				t.Errorf("%s: got %v, want a refusal that names the Secret", name, err)
			}
		} else if got := string(storedValue(t, s, key)); err != nil || !strings.HasPrefix(got, c.wantPrefix) {
			t.Errorf("%s: got %q, %v, want the prefix %s", name, got, err, c.wantPrefix)
		}
	}
}
