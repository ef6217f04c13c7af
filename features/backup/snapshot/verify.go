package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

// Checks holds the callbacks with which Verify interprets encrypted values.
type Checks struct {
	// Document is the store key of the sealed document, which holds the cluster's CAs and encryption keys. Open
	// describes that document, and may return a Decrypt that uses the keys in it.
	Document string
	Open     func(document []byte) (d Document, decrypt Decrypt)
	// Decrypt uses the current encryption-at-rest keys. It is nil if there are none.
	Decrypt Decrypt
	// CheckVersion, if set, rejects a snapshot by the value of the store key VersionKey, which is empty if it is absent.
	VersionKey   string
	CheckVersion func(value []byte) error
}

// Decrypt returns an error if the encrypted value of a key cannot be decrypted.
type Decrypt func(ctx context.Context, key string, value []byte) error

// encryptedPrefix starts every value that the Kubernetes API server encrypts at rest.
const encryptedPrefix = "k8s:enc:"

// Document describes the sealed document in a snapshot, which holds the cluster's CAs and encryption keys.
type Document struct {
	Found bool `json:"found"`
	// Opened is true if this peer's CAs or the given recovery key can decrypt the document.
	Opened bool `json:"opened"`
	// Recovery lists the public keys of the recovery keys that can decrypt the document.
	Recovery []string `json:"recovery,omitempty"`
	// Authorities is the number of CA generations in the document. Encryption is true if it holds encryption-at-rest
	// keys.
	Authorities int    `json:"authorities,omitempty"`
	Encryption  bool   `json:"encryption,omitempty"`
	Error       string `json:"error,omitempty"` // why the document could not be decrypted
}

// Report is what Verify found. A snapshot that cannot be restored gives an error instead.
type Report struct {
	etcddb.Info
	// Kinds counts the objects by the resource name in their keys.
	Kinds map[string]int64 `json:"kinds"`
	// Encrypted counts the objects that are encrypted at rest. Unreadable counts those that this peer's current keys
	// cannot decrypt, and Lost those that the document's keys cannot decrypt either.
	Encrypted  int64 `json:"encrypted"`
	Unreadable int64 `json:"unreadable"`
	Lost       int64 `json:"lost"`
	// Because is the error for the first unreadable object.
	Because  string   `json:"because,omitempty"`
	Document Document `json:"document"`
}

// maxKeysPerPass is how many keys Verify tracks in memory, at about 40 bytes each. A snapshot with more keys is read in
// several passes.
const maxKeysPerPass = 4 << 20

// Verify reads a whole snapshot file, checks it as a restore does, and reports its content. It keeps no values in
// memory and changes nothing.
func Verify(ctx context.Context, path string, o etcddb.Options, c Checks) (Report, error) {
	r, err := verify(ctx, path, o, c, maxKeysPerPass)
	if err == nil && r.Keys == 0 {
		return Report{}, fmt.Errorf("%s: %w", path, etcddb.ErrEmpty)
	}
	return r, err
}

func verify(ctx context.Context, path string, o etcddb.Options, c Checks, maxKeysPerPass int) (Report, error) {
	var document, version []byte
	var r Report
	var last int64
	info, err := etcddb.Scan(path, o, func(kv *mvccpb.KeyValue) error {
		if kv.ModRevision < last || kv.Version > 0 && (kv.CreateRevision < 1 || kv.CreateRevision > kv.ModRevision) {
			return fmt.Errorf("version %d of key %q, created at revision %d, is out of place at revision %d", kv.Version, kv.Key, kv.CreateRevision, kv.ModRevision)
		}
		last = kv.ModRevision
		if c.Document != "" && string(kv.Key) == c.Document {
			document = bytes.Clone(kv.Value) // nil when it was deleted
		}
		if string(kv.Key) == c.VersionKey {
			version = bytes.Clone(kv.Value)
		}
		return ctx.Err()
	})
	if err == nil && c.CheckVersion != nil {
		err = c.CheckVersion(version)
	}
	if err != nil {
		return Report{}, errors.Join(ctx.Err(), err)
	}
	r.Info = info
	keys := []Decrypt{c.Decrypt, nil}
	if document != nil && c.Open != nil {
		r.Document, keys[1] = c.Open(document)
		r.Document.Found = true
	}
	for shards := uint64(1); ; shards *= 2 {
		t := objectCounter{ctx: ctx, decrypters: keys, compactedRevision: info.CompactRevision, maxKeysPerPass: maxKeysPerPass, seed: maphash.MakeSeed(), shards: shards, report: r}
		t.report.Kinds = map[string]int64{}
		err := t.count(path, o.Unwrap)
		if errors.Is(err, errTooManyKeys) {
			continue
		}
		if err != nil {
			return Report{}, errors.Join(ctx.Err(), err)
		}
		return t.report, nil
	}
}

// errTooManyKeys means that a shard has more keys than one pass may track.
var errTooManyKeys = errors.New("too many keys")

// objectCounter counts the objects in a snapshot, one shard of the keys per pass.
type objectCounter struct {
	ctx               context.Context
	decrypters        []Decrypt // the current keys, then the keys from the sealed document
	compactedRevision int64
	maxKeysPerPass    int
	seed              maphash.Seed
	shard, shards     uint64
	report            Report
	liveKeysByHash    map[uint64]keyState // by a hash of the key
	kinds             []string
	kindIndexes       map[string]uint16
}

// keyState describes the latest version of a key.
type keyState struct {
	kindIndex                   uint16
	encrypted, unreadable, lost bool
}

func (t *objectCounter) count(path string, unwrap etcddb.Unwrap) error {
	t.kindIndexes = map[string]uint16{}
	for t.shard = 0; t.shard < t.shards; t.shard++ {
		t.liveKeysByHash = map[uint64]keyState{}
		if _, err := etcddb.Scan(path, etcddb.Options{SkipHashCheck: true, Unwrap: unwrap}, t.addKeyRevision); err != nil {
			if len(t.liveKeysByHash) > t.maxKeysPerPass {
				return errTooManyKeys
			}
			return err
		}
		for _, s := range t.liveKeysByHash {
			t.report.Keys++
			t.report.Kinds[t.kinds[s.kindIndex]]++
			for n, is := range map[*int64]bool{&t.report.Encrypted: s.encrypted, &t.report.Unreadable: s.unreadable, &t.report.Lost: s.lost} {
				if is {
					*n++
				}
			}
		}
	}
	return nil
}

func (t *objectCounter) addKeyRevision(kv *mvccpb.KeyValue) error {
	h := maphash.Bytes(t.seed, kv.Key)
	if h%t.shards != t.shard {
		return nil
	}
	_, known := t.liveKeysByHash[h]
	if kv.Version == 0 {
		if !known && kv.ModRevision > t.compactedRevision {
			return fmt.Errorf("key %q is deleted at revision %d and was never written", kv.Key, kv.ModRevision)
		}
		delete(t.liveKeysByHash, h)
		return nil
	}
	if !known && len(t.liveKeysByHash) >= t.maxKeysPerPass {
		t.liveKeysByHash[h] = keyState{}
		return errTooManyKeys
	}
	key := string(kv.Key)
	s := keyState{kindIndex: t.kindIndex(key)}
	if bytes.HasPrefix(kv.Value, []byte(encryptedPrefix)) && (strings.HasPrefix(key, registryPrefix) || strings.HasPrefix(key, tripodPrefix)) {
		s.encrypted = true
		present, sealed := t.decrypt(0, key, kv.Value), error(nil)
		if present != nil {
			sealed = t.decrypt(1, key, kv.Value)
			s.unreadable, s.lost = true, sealed != nil
			if t.report.Because == "" {
				t.report.Because = fmt.Sprintf("%s: %v", key, present)
			}
		}
	}
	t.liveKeysByHash[h] = s
	return t.ctx.Err()
}

// ErrNoEncryptionKeys is the reason why an object is unreadable on a host without an encryption configuration.
var ErrNoEncryptionKeys = errors.New("no encryption-at-rest keys are configured (encryptionConfig)")

func (t *objectCounter) decrypt(which int, key string, value []byte) error {
	if t.decrypters[which] == nil {
		return ErrNoEncryptionKeys
	}
	return t.decrypters[which](t.ctx, key, value)
}

// registryPrefix is the key prefix of Kubernetes objects.
const registryPrefix = "/registry/"

// tripodPrefix is the key prefix of controld's own records.
const tripodPrefix = "/tripod/"

// kindIndex returns the index in t.kinds of the key's resource.
func (t *objectCounter) kindIndex(key string) uint16 {
	name := kindFromStoreKey(key)
	n, ok := t.kindIndexes[name]
	if !ok {
		if len(t.kinds) > 1<<15 { // These are keys of other programs, in an unknown format.
			name = "others"
			if n, ok = t.kindIndexes[name]; ok {
				return n
			}
		}
		n = uint16(len(t.kinds))
		t.kinds, t.kindIndexes[name] = append(t.kinds, name), n
	}
	return n
}

// kindFromStoreKey returns the resource of a key. Kubernetes uses /registry/RESOURCE/… for built-in resources and
// /registry/GROUP/RESOURCE/… for custom and aggregated ones. Nodes, Services and Endpoints have legacy paths.
func kindFromStoreKey(key string) string {
	rest, ok := strings.CutPrefix(key, registryPrefix)
	if !ok {
		return "not of Kubernetes"
	}
	first, rest, _ := strings.Cut(rest, "/")
	second, _, _ := strings.Cut(rest, "/")
	switch {
	case first == "minions":
		return "nodes"
	case first == "services" && second == "specs":
		return "services"
	case first == "services" && second == "endpoints":
		return "endpoints"
	case strings.Contains(first, "."):
		return second + "." + first
	}
	return first
}
