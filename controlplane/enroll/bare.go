package enroll

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// errNotSealed says that a snapshot knows nothing of its cluster beside the data.
var errNotSealed = errors.New("the snapshot holds no sealed document of its cluster, as an earlier version of controld or an etcd server took it: put pki and peer.json of a former peer into /var/lib/controld, or run `controld init`, and then restore without the recovery key")

// sealed opens the document in a snapshot with the first key that fits.
func sealed(s *store.Store, ids ...age.Identity) (seal.Contents, error) {
	r, err := s.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil {
		return seal.Contents{}, fmt.Errorf("look for the sealed document in the snapshot: %w", err)
	}
	if len(r.Kvs) == 0 {
		return seal.Contents{}, errNotSealed
	}
	return seal.Open(r.Kvs[0].Value, ids...)
}

// restored is what a host is to be after a restore, before anything is touched.
type restored struct {
	id peer.Identity
	// doc is what the snapshot says of its cluster, nil where nothing opens it here.
	doc *seal.Contents
	// bare: this host was no peer; its authorities are those in doc.
	bare bool
}

// become decides what this host is to be: the peer that it is, or with the recovery key a
// new one of the cluster in the snapshot.
func (o *RestoreOptions) become(s *store.Store) (restored, error) {
	dir := pki.Dir(filepath.Join(o.Config.StateDir, "pki"))
	id, err := peer.ReadIdentity(o.Config.StateDir)
	r := restored{id: id, bare: errors.Is(err, peer.NoIdentity)}
	if err != nil && !r.bare {
		return r, err
	}
	if o.RecoveryKey == "" {
		if r.bare {
			return r, errors.New("this host is not a peer of any cluster: give the cluster's recovery key with --recovery-key FILE; or put pki and peer.json of a former peer into /var/lib/controld; or run `controld init` first")
		}
		if own, err := seal.PeerIdentity(dir); err == nil {
			if doc, err := sealed(s, own); err == nil {
				r.doc = &doc
			}
		}
		return r, nil
	}
	key, err := seal.ParseRecoveryKey(o.RecoveryKey)
	if err != nil {
		return r, err
	}
	doc, err := sealed(s, key)
	if errors.Is(err, seal.ErrNoKey) {
		return r, errors.New("this is not the recovery key of the cluster in the snapshot, or another one was in force when the snapshot was taken")
	}
	if err != nil {
		return r, err
	}
	r.doc = &doc
	if !r.bare {
		own, err := dir.Generations()
		if err != nil {
			return r, err
		}
		if !slices.ContainsFunc(own, func(g pki.Generation) bool {
			return slices.ContainsFunc(doc.Authorities, func(d pki.Generation) bool { return d.ID() == g.ID() })
		}) {
			return r, fmt.Errorf("this host is the peer %s of another cluster than the one in the snapshot: `controld reset --yes` makes it leave that", id.Name)
		}
		return r, nil
	}
	r.id.Cluster = doc.Cluster
	r.id.Name, err = o.Config.NewPeerName(o.Name)
	return r, err
}

// drill makes r a peer that production does not notice.
func (o *RestoreOptions) drill(r *restored, active bool) error {
	if !r.id.Alone {
		held := active
		if !held {
			_, err := raftfsm.ReadOffline(raftDir(o.Config), nil)
			held = !errors.Is(err, raftfsm.ErrNoState)
		}
		if held {
			return fmt.Errorf("this host is the peer %s of a cluster, and has its data: a drill is for a spare host", r.id.Name)
		}
		r.id.Alone, r.id.ID = true, ""
	}
	r.id.Cluster.VIP = ""
	return nil
}

// install writes what a host lacks. The identity comes last, elsewhere: until it is there an
// interrupted run leaves nothing that counts, but for the new ID, which the next one takes.
func (r *restored) install(c peer.Config) error {
	if r.id.ID == "" {
		id, err := raftfsm.EnsureID(raftDir(c))
		if err != nil {
			return err
		}
		r.id.ID = id.String()
	}
	if !r.bare {
		return nil
	}
	dir := pki.Dir(filepath.Join(c.StateDir, "pki"))
	if err := os.RemoveAll(string(dir)); err != nil { // of a run that was interrupted
		return fmt.Errorf("clear %s: %w", dir, err)
	}
	if _, err := dir.Adopt(r.doc.Authorities, time.Now()); err != nil {
		return fmt.Errorf("write the authorities of the cluster: %w", err)
	}
	return nil
}

// ReadRecoveryKey reads the text of a recovery key from a file, or with "-" from in; no file
// gives no key. The key itself is no argument, as everybody on the host sees those.
func ReadRecoveryKey(in io.Reader, file string) (string, error) {
	if file == "" {
		return "", nil
	}
	if strings.Contains(strings.ToUpper(file), "AGE-SECRET-KEY-") {
		return "", errors.New("--recovery-key takes the name of a file that holds the key, or - for standard input, not the key itself: everybody on this host can see arguments")
	}
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", fmt.Errorf("read the recovery key: %w; give the name of a file that holds it, or - for standard input", err)
		}
		defer f.Close()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, 1<<20))
	if err != nil {
		return "", fmt.Errorf("read the recovery key: %w", err)
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return "", fmt.Errorf("read the recovery key: %s is empty", file)
	}
	return string(b), nil
}

// encryptionFile is where the keys of encryption at rest go on a host that has none set.
const encryptionFile = "/etc/controld/encryption.yaml"

// encryption puts the keys of encryption at rest that the snapshot was taken with on this
// host, and says where. Keys that are there are never written over.
func (o *RestoreOptions) encryption(doc *seal.Contents, say func(string, ...any)) error {
	if doc == nil || len(doc.Encryption) == 0 {
		return nil
	}
	path := o.Config.EncryptionConfig
	if path == "" {
		path = encryptionFile
	}
	have, err := os.ReadFile(path)
	switch {
	case err == nil && bytes.Equal(have, doc.Encryption):
	case err == nil:
		beside := path + ".snapshot"
		if err := writeOwned(beside, doc.Encryption); err != nil {
			return err
		}
		say("The snapshot was taken with other keys of encryption at rest than those in %s: they are in %s.\nAdd those that are missing; else what they encrypted cannot be read.\n", path, beside)
	case errors.Is(err, fs.ErrNotExist):
		if err := writeOwned(path, doc.Encryption); err != nil {
			return err
		}
		say("The keys of encryption at rest are in %s.\n", path)
	default:
		return fmt.Errorf("read the keys of encryption at rest: %w", err)
	}
	if o.Config.EncryptionConfig != "" {
		return nil
	}
	if err := setKey(o.ConfigPath, "encryptionConfig", path); err != nil {
		return err
	}
	say("%s names them now: encryptionConfig.\n", o.ConfigPath)
	return nil
}

// writeOwned writes a secret that the service alone may read.
func writeOwned(path string, b []byte) error {
	if err := pki.WriteFile(path, b, 0o600); err != nil {
		return err
	}
	return own(path)
}

// setKey sets a key that has no value yet in the configuration, in the place where the
// packaged file explains it.
func setKey(path, key, value string) error {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read configuration: %w", err)
	}
	line := []byte(key + ": " + value)
	at := regexp.MustCompile(`(?m)^#?[ \t]*` + regexp.QuoteMeta(key) + `:.*?\r?$`).FindIndex(b)
	if set := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(key) + `:.*?\r?$`).FindIndex(b); set != nil {
		at = set // an empty value
	}
	if at != nil {
		b = slices.Concat(b[:at[0]], line, b[at[1]:])
	} else {
		if len(b) > 0 && b[len(b)-1] != '\n' {
			b = append(b, '\n')
		}
		b = append(append(b, line...), '\n')
	}
	if err != nil { // there was none
		return pki.WriteFile(path, b, 0o644)
	}
	return atomicfile.Replace(path, bytes.NewReader(b)) // the service must still be able to read it
}
