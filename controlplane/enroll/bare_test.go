package enroll

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// sealedStore is what a snapshot of a cluster holds, and its recovery key.
func sealedStore(t *testing.T) (*store.Store, seal.Contents, string) {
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

// One snapshot and its key make a bare host a peer of the cluster, with its authorities.
func TestABareHostBecomesAPeer(t *testing.T) {
	s, c, secret := sealedStore(t)
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: "\ufeff# created: today\r\n" + strings.ToLower(secret) + "\r\n"}
	o.Config.StateDir, o.Config.Name = t.TempDir(), "new"
	r, err := o.become(s)
	if err != nil {
		t.Fatal(err)
	}
	if ents, err := os.ReadDir(o.Config.StateDir); err != nil || len(ents) != 0 {
		t.Errorf("it has touched something before it was confirmed: %v, %v", ents, err)
	}
	if !r.bare || r.id.Name != "new" || r.id.Cluster != c.Cluster {
		t.Errorf("%+v", r.id)
	}
	if err := r.install(o.Config); err != nil {
		t.Fatal(err)
	}
	dir := pki.Dir(filepath.Join(o.Config.StateDir, "pki"))
	all, err := dir.Generations()
	if err != nil || len(all) != 1 || all[0].ID() != c.Authorities[0].ID() {
		t.Errorf("authorities: %v, %v", all, err)
	}
	// Interrupted here, the next run goes on with the same ID.
	again, err := o.become(s)
	if err == nil {
		err = again.install(o.Config)
	}
	if err != nil || again.id.ID != r.id.ID || r.id.ID == "" {
		t.Errorf("after an interruption: %q, %q, %v", r.id.ID, again.id.ID, err)
	}
	// And once it is a peer, the same command is an ordinary restore.
	if err := peer.WriteIdentity(o.Config.StateDir, r.id); err != nil {
		t.Fatal(err)
	}
	if r, err := o.become(s); err != nil || r.bare {
		t.Errorf("on the peer: bare %t, %v", r.bare, err)
	}
	// Without the key the peer's own authority opens the document.
	o.RecoveryKey = ""
	if r, err := o.become(s); err != nil || r.doc == nil || string(r.doc.Encryption) != "keys\n" {
		t.Errorf("without the key: %v, %v", r.doc, err)
	}
}

func TestABareRestoreRefuses(t *testing.T) {
	s, _, secret := sealedStore(t)
	other, _, otherSecret := sealedStore(t)
	empty := store.New(store.Options{})
	member := t.TempDir()
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: otherSecret}
	o.Config.StateDir, o.Config.Name = member, "here"
	r, err := o.become(other)
	if err == nil {
		err = r.install(o.Config)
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
		"no key":                         {t.TempDir(), "", s, "--recovery-key FILE"},
		"another cluster's key":          {t.TempDir(), otherSecret, s, "not the recovery key"},
		"a mistyped key":                 {t.TempDir(), secret[:30] + typo + secret[31:], s, "mistyped"},
		"no key in the file":             {t.TempDir(), "hello", s, "no recovery key found"},
		"a snapshot without a document":  {t.TempDir(), secret, empty, "holds no sealed document"},
		"on a peer of another cluster":   {member, secret, s, "controld reset --yes"},
		"the public half, from the docs": {t.TempDir(), "age1qqq", s, "public half"},
	} {
		o := RestoreOptions{Config: peer.Default(), RecoveryKey: c.key}
		o.Config.StateDir = c.dir
		_, err := o.become(c.s)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
		if err != nil && c.key != "" && len(c.key) > 20 && strings.Contains(err.Error(), c.key) {
			t.Errorf("%s: the error tells the key", name)
		}
	}
}

// The key is in a file or comes from standard input; given as an argument it is refused and
// not repeated.
func TestTheRecoveryKeyIsNoArgument(t *testing.T) {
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
			t.Errorf("%q: %q, %v", arg, got, err)
		}
	}
	const secret = "age-secret-key-1QQQQ"
	for arg, want := range map[string]string{secret: "not the key itself", path + ".missing": "- for standard input", empty: "is empty"} {
		if _, err := ReadRecoveryKey(nil, arg); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%q: %v", arg, err)
		}
	}
}

// A drill does not take a host away from a cluster, and may be repeated.
func TestADrillIsForASpareHost(t *testing.T) {
	s, _, secret := sealedStore(t)
	o := RestoreOptions{Config: peer.Default(), RecoveryKey: secret, Alone: true}
	o.Config.StateDir = t.TempDir()
	r, err := o.become(s)
	if err != nil {
		t.Fatal(err)
	}
	if err := o.drill(&r, false); err != nil || !r.id.Alone || r.id.Cluster.VIP != "" {
		t.Errorf("%+v, %v", r.id, err)
	}
	if err := o.drill(&r, true); err != nil {
		t.Errorf("a second drill: %v", err)
	}
	r.id.Alone = false
	if err := o.drill(&r, true); err == nil || !strings.Contains(err.Error(), "spare host") {
		t.Errorf("beside a running peer: %v", err)
	}
	sn := s.Snapshot()
	defer sn.Close()
	if _, err := raftfsm.BeginCluster(raftDir(o.Config), raftfsm.NewCluster{Self: raftfsm.Member{ID: 7, Name: "x", PeerAddr: "192.0.2.1:2380"}, State: sn}, nil); err != nil {
		t.Fatal(err)
	}
	if err := o.drill(&r, false); err == nil || !strings.Contains(err.Error(), "spare host") {
		t.Errorf("beside the data of a cluster: %v", err)
	}
}

// A key is set where the file explains it, whoever has saved the file.
func TestAKeyOfTheConfigurationIsSet(t *testing.T) {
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
		if os.Getuid() == 0 { // as the group of the service
			gid = 12345
		}
		if err := os.Chown(path, -1, gid); err != nil {
			t.Fatal(err)
		}
		if err := setKey(path, "key", "/x"); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil || string(got) != want {
			t.Errorf("%q became %q, %v", before, got, err)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o640 || int(info.Sys().(*syscall.Stat_t).Gid) != gid {
			t.Errorf("%v, %v", info, err)
		}
	}
}
