package enroll

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// newStoreWithSealedDocument returns a store with a sealed document, the document's contents, and its recovery key.
func newStoreWithSealedDocument(t *testing.T) (*store.Store, seal.Contents, string) {
	t.Helper()
	secret, public, err := seal.NewRecoveryKey()
	if err != nil {
		t.Fatal(err)
	}
	g, err := pki.FirstGeneration(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c := seal.Contents{Cluster: peer.DefaultCluster(), Authorities: []pki.Generation{g}, Encryption: []byte("keys\n"), Recovery: []string{public}}
	c.Cluster.VIP, c.Cluster.ServiceCIDR = "192.0.2.10", "10.97.0.0/16"
	b, err := seal.Seal(c)
	if err != nil {
		t.Fatal(err)
	}
	s := store.New(store.Options{})
	if res := s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(seal.Key), Value: b}}); res.Err != nil {
		t.Fatal(res.Err)
	}
	return s, c, secret
}

// A snapshot and its recovery key are enough to turn a new host into a peer with the cluster's CAs.
func TestRestore_NewHostBecomesPeer(t *testing.T) {
	s, c, secret := newStoreWithSealedDocument(t)
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: "\ufeff# created: today\r\n" + strings.ToLower(secret) + "\r\n"}
	o.Config.StateDir, o.Config.Name = t.TempDir(), "new"
	r, err := o.resolveTarget(s)
	if err != nil {
		t.Fatal(err)
	}
	if ents, err := os.ReadDir(o.Config.StateDir); err != nil || len(ents) != 0 {
		t.Errorf("got %v, %v, want an empty state directory before confirmation", ents, err)
	}
	if !r.isNewHost || r.id.Name != "new" || r.id.Cluster != c.Cluster {
		t.Errorf("got %+v, want a new peer of the snapshot's cluster", r.id)
	}
	if err := r.installPeerIDAndCAs(o.Config); err != nil {
		t.Fatal(err)
	}
	dir := pki.Dir(filepath.Join(o.Config.StateDir, "pki"))
	all, err := dir.Generations()
	if err != nil || len(all) != 1 || all[0].ID() != c.Authorities[0].ID() {
		t.Errorf("got CAs %v, %v, want those of the snapshot", all, err)
	}
	// After an interruption at this point, the next run reuses the ID.
	again, err := o.resolveTarget(s)
	if err == nil {
		err = again.installPeerIDAndCAs(o.Config)
	}
	if err != nil || again.id.ID != r.id.ID || r.id.ID == "" {
		t.Errorf("got IDs %q and %q, %v, want the same ID twice", r.id.ID, again.id.ID, err)
	}
	// Once the host is a peer, the same command is an ordinary restore.
	if err := peer.WriteIdentity(o.Config.StateDir, r.id); err != nil {
		t.Fatal(err)
	}
	if r, err := o.resolveTarget(s); err != nil || r.isNewHost {
		t.Errorf("on the peer: got newHost=%t, %v, want false", r.isNewHost, err)
	}
	// Without the recovery key, the peer's own CA key decrypts the document.
	o.RecoveryKey = ""
	if r, err := o.resolveTarget(s); err != nil || r.sealedDocument == nil || string(r.sealedDocument.Encryption) != "keys\n" {
		t.Errorf("without the key: got %v, %v, want the document", r.sealedDocument, err)
	}
}

func TestRestore_RejectsWrongKeyOrHost(t *testing.T) {
	s, _, secret := newStoreWithSealedDocument(t)
	other, _, otherSecret := newStoreWithSealedDocument(t)
	empty := store.New(store.Options{})
	member := t.TempDir()
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: otherSecret}
	o.Config.StateDir, o.Config.Name = member, "here"
	r, err := o.resolveTarget(other)
	if err == nil {
		err = r.installPeerIDAndCAs(o.Config)
	}
	if err == nil {
		err = peer.WriteIdentity(member, r.id)
	}
	if err != nil {
		t.Fatal(err)
	}
	typo := "Q"
	if secret[30] == 'Q' {
		typo = "P"
	}
	for name, c := range map[string]struct {
		dir, key string
		s        *store.Store
		want     string
	}{
		"no key":                        {t.TempDir(), "", s, "--recovery-key FILE"},
		"another cluster's key":         {t.TempDir(), otherSecret, s, "not the recovery key"},
		"a mistyped key":                {t.TempDir(), secret[:30] + typo + secret[31:], s, "mistyped"},
		"no key in the file":            {t.TempDir(), "hello", s, "no recovery key found"},
		"a snapshot without a document": {t.TempDir(), secret, empty, "holds no sealed document"},
		"on a peer of another cluster":  {member, secret, s, "controld reset --yes"},
		"the public key":                {t.TempDir(), "age1qqq", s, "public half"},
	} {
		o := RestoreOptions{Config: peer.Default(), RecoveryKey: c.key}
		o.Config.StateDir = c.dir
		_, err := o.resolveTarget(c.s)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, c.want)
		}
		if err != nil && c.key != "" && len(c.key) > 20 && strings.Contains(err.Error(), c.key) {
			t.Errorf("%s: the error contains the key", name)
		}
	}
}

// The key is read from a file or standard input. A key passed as an argument is rejected and not echoed.
func TestReadRecoveryKey_FileOrStdinOnly(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte("from the file"), 0o600); err != nil {
		t.Fatal(err)
	}
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, []byte(" \r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for arg, want := range map[string]string{"": "", path: "from the file", "-": "from standard input"} {
		if got, err := ReadRecoveryKey(strings.NewReader("from standard input"), arg); err != nil || got != want {
			t.Errorf("%q: got %q, %v, want %q", arg, got, err, want)
		}
	}
	const secret = "age-secret-key-1QQQQ"
	for arg, want := range map[string]string{secret: "not the key itself", path + ".missing": "- for standard input", empty: "is empty"} {
		if _, err := ReadRecoveryKey(nil, arg); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%q: got %v, want an error with %q and without the key", arg, err, want)
		}
	}
}

// A restore drill must not overwrite a member of a cluster, but it can be repeated.
func TestDrill_RequiresSpareHost(t *testing.T) {
	s, _, secret := newStoreWithSealedDocument(t)
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: secret, Alone: true}
	o.Config.StateDir = t.TempDir()
	r, err := o.resolveTarget(s)
	if err != nil {
		t.Fatal(err)
	}
	if err := o.isolateForDrill(&r, false); err != nil || !r.id.Alone || r.id.Cluster.VIP != "" {
		t.Errorf("got %+v, %v, want a standalone peer without a virtual IP", r.id, err)
	}
	if err := o.isolateForDrill(&r, true); err != nil {
		t.Errorf("a second drill: %v", err)
	}
	r.id.Alone = false
	if err := o.isolateForDrill(&r, true); err == nil || !strings.Contains(err.Error(), "spare host") {
		t.Errorf("on a running peer: got %v, want advice to use a spare host", err)
	}
	sn := s.Snapshot()
	defer sn.Close()
	if _, err := raftfsm.BeginCluster(raftDir(o.Config), raftfsm.NewCluster{Self: raftfsm.Member{ID: 7, Name: "x", PeerAddr: "192.0.2.1:2380"}, State: sn}, nil); err != nil {
		t.Fatal(err)
	}
	if err := o.isolateForDrill(&r, false); err == nil || !strings.Contains(err.Error(), "spare host") {
		t.Errorf("on a host with cluster data: got %v, want advice to use a spare host", err)
	}
}

// The key replaces its commented-out example, with any line endings. The file keeps its mode and group.
func TestSetConfigKey_PreservesFile(t *testing.T) {
	for before, want := range map[string]string{
		"a: 1\n# explained\n#key: \"\"\n\nb: 2\n": "a: 1\n# explained\nkey: /x\n\nb: 2\n",
		"a: 1\r\n#key: \"\"\r\nb: 2\r\n":          "a: 1\r\nkey: /x\nb: 2\r\n",
		"#key: \"\"\nkey: \"\"\n":                 "#key: \"\"\nkey: /x\n",
		"a: 1":                                    "a: 1\nkey: /x\n",
		"":                                        "key: /x\n",
	} {
		path := filepath.Join(t.TempDir(), "c.yaml")
		if err := os.WriteFile(path, []byte(before), 0o640); err != nil {
			t.Fatal(err)
		}
		gid := os.Getgid()
		if prerequisite.IsRoot() { // simulate the service's group
			gid = 12345
		}
		if err := os.Chown(path, -1, gid); err != nil {
			t.Fatal(err)
		}
		if err := setConfigKey(path, "key", "/x"); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v, want %q", before, got, err, want)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o640 || int(info.Sys().(*syscall.Stat_t).Gid) != gid {
			t.Errorf("got %v, %v, want the mode and group unchanged", info, err)
		}
	}
}

func TestSetConfigKey_RefusesAnIgnoredPosition(t *testing.T) {
	path := t.TempDir() + "/controld.yaml"
	for _, text := range []string{" apiPort: 6443\n", "apiPort: 6443\n---\n"} {
		must(t, os.WriteFile(path, []byte(text), 0o600))
		if setConfigKey(path, "encryptionConfig", "/keys.yaml") == nil {
			t.Errorf("%q: got no error, want one because the key would have no effect", text)
		}
	}
}
