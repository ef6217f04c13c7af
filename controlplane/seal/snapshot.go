package seal

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// An encrypted snapshot is an age file with a stanza of this type, whose argument is the format. Format 1 is the plain
// file. age authenticates its whole header, so no other file that the cluster encrypts passes for a snapshot.
const (
	snapshotStanzaType = "tripod-snapshot"
	snapshotFormat     = "2"
)

// Errors of SnapshotIdentity.Unwrap.
var (
	ErrNoSnapshotKey  = errors.New("none of the keys decrypts the snapshot")
	ErrSnapshotFormat = errors.New("the file is not a snapshot, or a later version of controld wrote it")
)

// Reasons why a snapshot that was decrypted may have been written by someone else.
var (
	ErrRetiredCA     = errors.New("only a retired CA vouches for it")
	ErrPublicKeyOnly = errors.New("it is forged, or the recovery key dates from controld 0.2.0 or earlier and cannot tell")
)

// formatRecipient adds the stanza with the format. It wraps no key.
type formatRecipient struct{}

// Wrap implements age.Recipient.
func (formatRecipient) Wrap([]byte) ([]*age.Stanza, error) {
	return []*age.Stanza{{Type: snapshotStanzaType, Args: []string{snapshotFormat}}}, nil
}

// snapshotKeys returns a key for each CA generation of a peer. They are derived from the CAs' keys, so that they can be
// kept when those are destroyed.
func snapshotKeys(d pki.Dir) ([]*clusterKey, error) {
	generations, err := d.Generations()
	if err != nil {
		return nil, err
	}
	var keys []*clusterKey
	for _, g := range generations {
		k, err := clusterKeyOf(&g.Bundle)
		if err != nil {
			return nil, fmt.Errorf("CA generation %d: %w", g.Number, err)
		}
		keys = append(keys, &clusterKey{caHash: k.caHash, secret: deriveKey(k.secret, "tripod snapshot")})
	}
	return keys, nil
}

// SnapshotRecipients returns the recipients of a snapshot: this peer's CAs, and the recovery keys of the snapshot's own
// document, which is empty if it has none.
func SnapshotRecipients(d pki.Dir, document Contents) ([]age.Recipient, error) {
	keys, err := snapshotKeys(d)
	if err != nil {
		return nil, err
	}
	to := []age.Recipient{formatRecipient{}}
	for _, k := range keys {
		to = append(to, k)
	}
	recovery, err := document.recoveryRecipients()
	return append(to, recovery...), err
}

func keptSnapshotKeysPath(d pki.Dir) string { return filepath.Join(string(d), "snapshot-keys.json") }

// readKeptSnapshotKeys returns the keys by the hashes of their CAs.
func readKeptSnapshotKeys(d pki.Dir) (map[string][]byte, error) {
	kept := map[string][]byte{}
	text, err := os.ReadFile(keptSnapshotKeysPath(d))
	if errors.Is(err, fs.ErrNotExist) {
		return kept, nil
	}
	if err != nil {
		return nil, err
	}
	if json.Unmarshal(text, &kept) != nil || kept == nil { // The error could quote a key.
		return nil, fmt.Errorf("%s is damaged: copy it from another peer, or delete it", keptSnapshotKeysPath(d))
	}
	return kept, nil
}

// KeepSnapshotKeys stores the snapshot keys of a peer's CAs, so that it can still decrypt its snapshots when those CAs are
// retired. Calls for one directory must not overlap.
func KeepSnapshotKeys(d pki.Dir) error {
	keys, err := snapshotKeys(d)
	if err != nil {
		return err
	}
	kept, err := readKeptSnapshotKeys(d)
	if err != nil {
		return err
	}
	before := len(kept)
	for _, k := range keys {
		kept[k.caHash] = k.secret
	}
	if len(kept) == before {
		return nil
	}
	text, err := json.Marshal(kept)
	if err != nil {
		return err
	}
	return pki.WriteFile(keptSnapshotKeysPath(d), text, 0o600)
}

// SnapshotIdentity is an age.Identity that decrypts one snapshot, with a key that proves its origin if there is one.
type SnapshotIdentity struct {
	// Doubt is set by the decryption if someone else could have written the snapshot. It is ErrRetiredCA or ErrPublicKeyOnly.
	Doubt error

	trusted, retired, public identities
}

// NewSnapshotIdentity collects the keys of a host. d is empty or need not exist if the host is not a peer. recoveryKey
// is empty, or has a format that ParseRecoveryKey accepts.
func NewSnapshotIdentity(d pki.Dir, recoveryKey string) (*SnapshotIdentity, error) {
	id := &SnapshotIdentity{}
	if recoveryKey != "" {
		keys, err := parseRecoveryKeys(recoveryKey)
		if err != nil {
			return nil, err
		}
		for _, key := range keys {
			id.trusted, id.public = append(id.trusted, authenticatingKey(authenticationKeyOf(key))), append(id.public, key)
		}
	}
	if d == "" {
		return id, nil
	}
	// A source of keys that cannot be read matters only if no other one helps, and the decryption then fails.
	current, _ := snapshotKeys(d)
	for _, k := range current {
		id.trusted = append(id.trusted, k)
	}
	kept, _ := readKeptSnapshotKeys(d)
	for caHash, secret := range kept {
		id.retired = append(id.retired, &clusterKey{caHash: caHash, secret: secret})
	}
	return id, nil
}

// Unwrap implements age.Identity.
func (id *SnapshotIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if !slices.ContainsFunc(stanzas, func(s *age.Stanza) bool {
		return s.Type == snapshotStanzaType && slices.Equal(s.Args, []string{snapshotFormat})
	}) {
		return nil, ErrSnapshotFormat
	}
	for _, keys := range []struct {
		identities
		doubt error
	}{{id.trusted, nil}, {id.retired, ErrRetiredCA}, {id.public, ErrPublicKeyOnly}} {
		if key, err := keys.Unwrap(stanzas); !errors.Is(err, age.ErrIncorrectIdentity) {
			id.Doubt = keys.doubt
			return key, err
		}
	}
	return nil, ErrNoSnapshotKey
}

// IsEncrypted reports whether a file begins as an age file does.
func IsEncrypted(r io.ReaderAt) bool {
	const magic = "age-encryption.org/"
	start := make([]byte, len(magic))
	_, err := r.ReadAt(start, 0)
	return err == nil && string(start) == magic
}
