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
	"unicode/utf8"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.yaml.in/yaml/v3"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// errNoSealedDocument means that a snapshot contains only data, without the cluster's CAs and settings.
var errNoSealedDocument = errors.New("the snapshot holds no sealed document with the cluster's CAs, because an earlier controld or an etcd server took it: copy pki and peer.json from a former peer to /var/lib/controld, or run `controld init`, and then restore without the recovery key")

// openSealedDocument decrypts a snapshot's sealed document with the first matching key.
func openSealedDocument(s *store.Store, ids ...age.Identity) (seal.Contents, error) {
	r, err := s.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil {
		return seal.Contents{}, fmt.Errorf("look for the sealed document in the snapshot: %w", err)
	}
	if len(r.Kvs) == 0 {
		return seal.Contents{}, errNoSealedDocument
	}
	return seal.Open(r.Kvs[0].Value, ids...)
}

// restoreTarget describes the peer that this host will be after a restore. It is computed before anything is changed.
type restoreTarget struct {
	id peer.Identity
	// sealedDocument is the snapshot's sealed document, or nil if no key on this host decrypts it.
	sealedDocument *seal.Contents
	// isNewHost is true if this host was not a peer. Its CAs then come from doc.
	isNewHost bool
	// hasRetiredCAs is true if sealedDocument is of this peer's cluster, but the peer has only later CA generations.
	hasRetiredCAs bool
}

// resolveTarget decides the host's identity after the restore. An existing peer keeps its identity. With the recovery
// key, any other host becomes a new peer of the snapshot's cluster.
func (o *RestoreOptions) resolveTarget(s *store.Store) (restoreTarget, error) {
	dir := o.pkiDir()
	id, err := peer.ReadIdentity(o.Config.StateDir)
	r := restoreTarget{id: id, isNewHost: errors.Is(err, peer.NoIdentity)}
	if err != nil && !r.isNewHost {
		return r, err
	}
	if o.RecoveryKey == "" {
		if r.isNewHost {
			return r, errors.New("this host is not a peer of any cluster: give the cluster's recovery key with --recovery-key FILE; or put pki and peer.json of a former peer into /var/lib/controld; or run `controld init` first")
		}
		if own, err := seal.PeerIdentity(dir); err == nil {
			if doc, err := openSealedDocument(s, own); err == nil {
				r.sealedDocument = &doc
			} else if errors.Is(err, seal.ErrNewer) {
				return r, err
			}
		}
		return r, nil
	}
	key, err := seal.ParseRecoveryKey(o.RecoveryKey)
	if err != nil {
		return r, err
	}
	doc, err := openSealedDocument(s, key)
	if errors.Is(err, seal.ErrNoKey) {
		return r, errors.New("this is not the recovery key of the cluster in the snapshot, or the cluster had a different key when the snapshot was taken")
	}
	if err != nil {
		return r, err
	}
	r.sealedDocument = &doc
	if !r.isNewHost {
		own, err := dir.Generations()
		if err != nil {
			return r, err
		}
		r.hasRetiredCAs = own[len(own)-1].Number > doc.Authorities[0].Number && isSnapshotOfOwnCluster(s, doc, id, dir)
		if !r.hasRetiredCAs && !slices.ContainsFunc(own, func(g pki.Generation) bool {
			return slices.ContainsFunc(doc.Authorities, func(d pki.Generation) bool { return d.ID() == g.ID() })
		}) {
			return r, fmt.Errorf("this host is the peer %s of a different cluster than the one in the snapshot, or it has retired all CAs of the snapshot: if the snapshot is from this cluster, omit --recovery-key; otherwise run `controld reset --yes` to leave this cluster", id.Name)
		}
		return r, nil
	}
	r.id.Cluster = doc.Cluster
	r.id.Name, err = o.Config.NewPeerName(o.Name)
	return r, err
}

// isolateForDrill changes r into a standalone peer that does not affect the production cluster.
func (o *RestoreOptions) isolateForDrill(r *restoreTarget, active bool) error {
	if !r.id.Alone {
		hasData := active
		if !hasData {
			_, err := raftfsm.ReadOffline(raftDir(o.Config), nil)
			hasData = !errors.Is(err, raftfsm.ErrNoState)
		}
		if hasData {
			return fmt.Errorf("this host is the peer %s of a cluster and holds its data: run a test restore (--alone) on a spare host", r.id.Name)
		}
		r.id.Alone, r.id.ID = true, ""
	}
	r.id.Cluster.VIP = ""
	return nil
}

// installPeerIDAndCAs writes the peer ID and the CAs if the host lacks them. The caller writes the identity file last. Until then
// an interrupted run has no lasting effect, except for the new ID, which the next run reuses.
func (r *restoreTarget) installPeerIDAndCAs(c peer.Config) error {
	if r.id.ID == "" {
		id, err := raftfsm.EnsureID(raftDir(c))
		if err != nil {
			return err
		}
		r.id.ID = id.String()
	}
	if !r.isNewHost {
		return nil
	}
	dir := pki.Dir(filepath.Join(c.StateDir, "pki"))
	if err := os.RemoveAll(string(dir)); err != nil { // left by an interrupted run
		return fmt.Errorf("clear %s: %w", dir, err)
	}
	if err := os.RemoveAll(siteconfig.Dir(c.StateDir)); err != nil { // left by an interrupted join or reset
		return err
	}
	if _, err := dir.Adopt(r.sealedDocument.Authorities, time.Now()); err != nil {
		return fmt.Errorf("write the cluster's CAs: %w", err)
	}
	return nil
}

// ReadRecoveryKey reads a recovery key from file, or from in if file is "-". It returns "" if file is empty. The key
// itself is rejected as an argument, because every user on the host can see command lines.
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
	limits := inputlimit.Limits{Bytes: 1 << 20, NextStep: "name the file that holds the key"}
	b, err := limits.ReadAll(in)
	if err != nil {
		return "", fmt.Errorf("read the recovery key: %w", err)
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return "", fmt.Errorf("read the recovery key: %s is empty", file)
	}
	return string(textfile.Normalize(b)), nil
}

// writeSecretFile writes a secret file that only the service user can read.
func writeSecretFile(path string, b []byte) error {
	if err := pki.WriteFile(path, b, 0o600); err != nil {
		return err
	}
	return own(path)
}

// setConfigKey sets a key that has no value yet in the configuration file. It replaces the commented-out example if
// there is one.
func setConfigKey(path, key, value string) error {
	b, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read configuration: %w", err)
	}
	if !utf8.Valid(b) { // A line of UTF-8 would corrupt a UTF-16 file.
		b = textfile.Normalize(b)
	}
	line := []byte(key + ": " + value)
	at := regexp.MustCompile(`(?m)^#?[ \t]*` + regexp.QuoteMeta(key) + `:.*?\r?$`).FindIndex(b)
	if set := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(key) + `:.*?\r?$`).FindIndex(b); set != nil {
		at = set // the key is present with an empty value
	}
	if at != nil {
		b = slices.Concat(b[:at[0]], line, b[at[1]:])
	} else {
		if len(b) > 0 && b[len(b)-1] != '\n' {
			b = append(b, '\n')
		}
		b = append(append(b, line...), '\n')
	}
	var parsed map[string]yaml.Node
	if yaml.Unmarshal(b, &parsed) == nil && parsed[key].Value == "" {
		return fmt.Errorf("cannot set %s, because controld would ignore that part of %s: remove lines of --- and the indentation of top-level keys, and run the command again", key, path)
	}
	if err != nil { // the file does not exist
		return pki.WriteFile(path, b, 0o644)
	}
	return atomicfile.Replace(path, bytes.NewReader(b)) // the service must still be able to read it
}
