package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

// encryptedSuffix ends the name of an encrypted snapshot. Releases that cannot read one therefore do not list it.
const encryptedSuffix = ".age"

// The payload of an age file is a nonce, and chunks with a tag each. See https://age-encryption.org/v1.
const (
	ageNonceBytes = 16
	ageChunkBytes = 64 << 10
	ageTagBytes   = 16
)

func hasEncryptedName(name string) bool { return strings.HasSuffix(name, encryptedSuffix) }

func isPlain(f snapshotapi.File) bool { return !hasEncryptedName(f.Name) }

func encryptedName(name string) string {
	return strings.TrimSuffix(name, encryptedSuffix) + encryptedSuffix
}

func pkiDir(stateDir string) pki.Dir { return pki.Dir(filepath.Join(stateDir, "pki")) }

// isInStateDir reports whether dir lies in the state directory, and is neither a link nor a mount that leads out of it.
func isInStateDir(dir, stateDir string) bool {
	dir, dirErr := filepath.EvalSymlinks(dir)
	stateDir, stateErr := filepath.EvalSymlinks(stateDir)
	if dirErr != nil || stateErr != nil {
		return false
	}
	relative, err := filepath.Rel(stateDir, dir)
	if err != nil || !filepath.IsLocal(relative) {
		return false
	}
	var inner, outer syscall.Stat_t
	return syscall.Stat(dir, &inner) == nil && syscall.Stat(stateDir, &outer) == nil && inner.Dev == outer.Dev
}

// recipientsOf returns the recipients of a snapshot with this sealed document, which is nil if it has none.
func recipientsOf(stateDir string, sealed []byte) (to []age.Recipient, err error) {
	var document seal.Contents
	if sealed != nil {
		if document, err = seal.OpenAsPeer(pkiDir(stateDir), sealed); err != nil {
			return nil, fmt.Errorf("find the recovery key to encrypt the snapshot for: %w", err)
		}
	}
	if to, err = seal.SnapshotRecipients(pkiDir(stateDir), document); err != nil {
		return nil, fmt.Errorf("encrypt the snapshot: %w", err)
	}
	return to, nil
}

// writeEncrypted is like etcddb.Write, but no plaintext reaches the file.
func writeEncrypted(path string, sn *store.Snapshot, o etcddb.Origin, stateDir string) error {
	found, err := sn.Range(&pb.RangeRequest{Key: []byte(seal.Key)})
	if err != nil {
		return fmt.Errorf("read the sealed document: %w", err)
	}
	var sealed []byte
	if len(found.Kvs) > 0 {
		sealed = found.Kvs[0].Value
	}
	to, err := recipientsOf(stateDir, sealed)
	if err != nil {
		return err
	}
	return etcddb.WriteThrough(path, sn, o, func(w io.Writer) (io.WriteCloser, error) { return age.Encrypt(w, to...) })
}

// Content is the bytes of a snapshot for a copy. The caller must close it.
type Content struct {
	io.Reader
	io.Closer
	Size int64

	sealed []byte // the sealed document, if it was read to find the recipients
}

// Encrypted returns a snapshot of this peer in the form in which it may leave the state directory.
func Encrypted(path, stateDir string) (Content, error) {
	file, err := os.Open(path)
	if err != nil {
		return Content{}, fmt.Errorf("read the snapshot: %w", err)
	}
	content, err := encryptFile(file, stateDir)
	if err != nil {
		file.Close()
		return Content{}, err
	}
	return content, nil
}

func encryptFile(file *os.File, stateDir string) (Content, error) {
	info, err := file.Stat()
	if err != nil {
		return Content{}, fmt.Errorf("read the snapshot: %w", err)
	}
	if seal.IsEncrypted(file) {
		return Content{Reader: file, Closer: file, Size: info.Size()}, nil
	}
	if !isOwnFile(file, filepath.Dir(file.Name()), stateDir) { // Encrypting it would vouch for it.
		return Content{}, fmt.Errorf("%s is not authenticated, so it is not copied: the next snapshot will be", file.Name())
	}
	sealed, err := sealedDocumentIn(file.Name(), etcddb.Options{})
	if err != nil {
		return Content{}, err
	}
	to, err := recipientsOf(stateDir, sealed)
	if err != nil {
		return Content{}, err
	}
	encrypted, err := age.EncryptReader(file, to...)
	if err != nil {
		return Content{}, fmt.Errorf("encrypt the snapshot: %w", err)
	}
	var start bytes.Buffer
	header, err := age.ExtractHeader(io.TeeReader(encrypted, &start))
	if err != nil {
		return Content{}, fmt.Errorf("encrypt the snapshot: %w", err)
	}
	chunks := (info.Size() + ageChunkBytes - 1) / ageChunkBytes
	size := int64(len(header)) + ageNonceBytes + info.Size() + chunks*ageTagBytes
	return Content{Reader: io.MultiReader(&start, encrypted), Closer: file, Size: size, sealed: sealed}, nil
}

// sealedDocumentIn reads a whole snapshot, and returns its sealed document or nil.
func sealedDocumentIn(path string, o etcddb.Options) (sealed []byte, err error) {
	_, err = etcddb.Scan(path, o, func(kv *mvccpb.KeyValue) error {
		if string(kv.Key) == seal.Key {
			sealed = nil
			if kv.Version > 0 {
				sealed = bytes.Clone(kv.Value)
			}
		}
		return nil
	})
	return sealed, err
}

// isOwnFile reports whether controld has written a file into dir, and nobody else could have. A file that root has
// copied there has another owner than the state directory.
func isOwnFile(file *os.File, dir, stateDir string) bool {
	var opened, listed, state syscall.Stat_t
	return isInStateDir(dir, stateDir) && syscall.Fstat(int(file.Fd()), &opened) == nil && syscall.Stat(stateDir, &state) == nil &&
		syscall.Lstat(filepath.Join(dir, filepath.Base(file.Name())), &listed) == nil &&
		opened.Dev == listed.Dev && opened.Ino == listed.Ino && opened.Uid == state.Uid
}

var (
	// ErrUnauthenticated means that someone else than the cluster may have written a snapshot.
	ErrUnauthenticated = errors.New("is not authenticated")
	errNotEncrypted    = errors.New("it is a plain file, as etcd and controld 0.2.0 or earlier write them")
)

// Keys decrypts and authenticates snapshots.
type Keys struct {
	// StateDir has the keys of this peer, if the host is one.
	StateDir       string
	IgnorePeerKeys bool
	// Dir is the peer's snapshot directory. If it lies in StateDir, the plain snapshots in it count as authenticated.
	Dir string
	// RecoveryKey is empty, or has a format that seal.ParseRecoveryKey accepts.
	RecoveryKey string
	// Accept, if set, decides about a snapshot that is not authenticated. The error wraps ErrUnauthenticated.
	Accept func(reason error) bool
}

// Unwrap is the etcddb.Unwrap for snapshots of any format. Its errors may wrap ErrUnauthenticated, seal.ErrNoSnapshotKey or
// store.ErrDamagedSnapshot.
func (k Keys) Unwrap(file *os.File, size int64) (io.ReaderAt, int64, error) {
	return k.unwrapAs(filepath.Base(file.Name()), file, size)
}

// unwrapAs reads a file that had the given name at its destination.
func (k Keys) unwrapAs(name string, file *os.File, size int64) (io.ReaderAt, int64, error) {
	if size == 0 {
		return nil, 0, fmt.Errorf("%s is empty: %w", name, store.ErrDamagedSnapshot)
	}
	if !seal.IsEncrypted(file) {
		if isOwnFile(file, k.Dir, k.StateDir) {
			return file, size, nil
		}
		return file, size, k.decide(name, errNotEncrypted)
	}
	var dir pki.Dir
	if !k.IgnorePeerKeys {
		dir = pkiDir(k.StateDir)
	}
	identity, err := seal.NewSnapshotIdentity(dir, k.RecoveryKey)
	if err != nil {
		return nil, 0, err
	}
	decrypted, size, err := age.DecryptReaderAt(file, size, identity)
	switch {
	case errors.Is(err, seal.ErrNoSnapshotKey) && k.RecoveryKey == "":
		return nil, 0, fmt.Errorf("%s cannot be read on this host: %w: add --recovery-key FILE, or run this as root on a peer of its cluster", name, seal.ErrNoSnapshotKey)
	case errors.Is(err, seal.ErrNoSnapshotKey):
		return nil, 0, fmt.Errorf("%s: %w: this is not the recovery key of its cluster, or the cluster had a different key when it was taken", name, seal.ErrNoSnapshotKey)
	case errors.Is(err, seal.ErrSnapshotFormat):
		return nil, 0, fmt.Errorf("%s: %w", name, seal.ErrSnapshotFormat)
	case err != nil:
		return nil, 0, fmt.Errorf("%s: its first or last bytes were changed or cut off: %v: %w", name, err, store.ErrDamagedSnapshot)
	}
	if identity.Doubt != nil {
		if err := k.decide(name, identity.Doubt); err != nil {
			return nil, 0, err
		}
	}
	plain := newDecryptedFile(decrypted)
	return plain, size, checkName(name, plain, size)
}

func (k Keys) decide(name string, doubt error) error {
	reason := fmt.Errorf("%s %w: %w", name, ErrUnauthenticated, doubt)
	if k.Accept != nil && k.Accept(reason) {
		return nil
	}
	return fmt.Errorf("%w; whoever could write to it may have chosen what the cluster will run: if you trust its source, add --allow-unauthenticated", reason)
}

// checkName refuses an older snapshot that was given the name of a newer one.
func checkName(name string, r io.ReaderAt, size int64) error {
	named, ok := ParseName(name)
	if !ok {
		return nil
	}
	origin, err := etcddb.ReadOrigin(r, size, name)
	if err != nil {
		return err
	}
	if !origin.Taken.Equal(named.Taken) || ClusterName(origin.Cluster) != named.Cluster {
		return fmt.Errorf("%s was renamed: it is the snapshot of cluster %s from %s: choose another one",
			name, ClusterName(origin.Cluster), origin.Taken.UTC().Format("2006-01-02 15:04:05Z"))
	}
	return nil
}

// Decrypted returns a snapshot in etcd's format.
func (k Keys) Decrypted(path string) (Content, error) {
	file, err := etcddb.Open(path, k.Unwrap)
	if err != nil {
		return Content{}, err
	}
	return Content{Reader: io.NewSectionReader(file, 0, file.Size), Closer: file, Size: file.Size}, nil
}

// SealedDocument decrypts the sealed document of a snapshot of this peer, which is empty if it has none. path is a verified
// copy of content. It is read only if content was already encrypted, or has no document.
func (k Keys) SealedDocument(path string, content Content) (document seal.Contents, err error) {
	sealed := content.sealed
	if sealed == nil {
		sealed, err = sealedDocumentIn(path, etcddb.Options{SkipHashCheck: true, Unwrap: k.Unwrap})
	}
	if err != nil || sealed == nil {
		return seal.Contents{}, err
	}
	return seal.OpenAsPeer(pkiDir(k.StateDir), sealed)
}
