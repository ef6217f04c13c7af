package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/backup/etcddb"
)

// Checks are what Verify asks of those who know what the values are.
type Checks struct {
	// Document is the key of the sealed document, and Open says what can be told of it.
	// Decrypt, which it may return, reads values by the keys that are in it.
	Document string
	Open     func(document []byte) (d Document, decrypt Decrypt)
	// Decrypt reads values by the present keys of encryption at rest; nil for none.
	Decrypt Decrypt
}

// Decrypt tells whether the value of a key, which begins with encrypted, can be read.
type Decrypt func(ctx context.Context, key string, value []byte) error

// encrypted begins the values that Kubernetes' API encrypts at rest.
const encrypted = "k8s:enc:"

// Document is what a snapshot tells of the sealed document in it.
type Document struct {
	Found bool `json:"found"`
	// Opened: this peer's authorities, or the recovery key that was given, open it.
	Opened bool `json:"opened"`
	// Recovery are the public halves of the recovery keys that open it.
	Recovery []string `json:"recovery,omitempty"`
	// Authorities and Encryption tell whether it holds authorities, how many generations,
	// and keys of encryption at rest.
	Authorities int    `json:"authorities,omitempty"`
	Encryption  bool   `json:"encryption,omitempty"`
	Error       string `json:"error,omitempty"` // why it was not opened
}

// Report is what Verify found. A snapshot that cannot be restored gives an error instead.
type Report struct {
	etcddb.Info
	// Kinds is how many objects there are, by the resource as keys have it.
	Kinds map[string]int64 `json:"kinds"`
	// Encrypted is how many of them are encrypted at rest. Of those, Unreadable cannot be
	// read with this peer's present keys, and Lost neither with those of the document.
	Encrypted  int64 `json:"encrypted"`
	Unreadable int64 `json:"unreadable"`
	Lost       int64 `json:"lost"`
	// Because is why the first of them cannot be read.
	Because  string   `json:"because,omitempty"`
	Document Document `json:"document"`
}

// atOnce is how many keys Verify knows at a time, each in about 40 bytes. Of a snapshot
// with more, it reads the file several times.
const atOnce = 4 << 20

// Verify reads the whole snapshot in a file, checks it as a restore does, and says what is
// in it. It keeps no values, and touches nothing.
func Verify(ctx context.Context, path string, skipHash bool, c Checks) (Report, error) {
	r, err := verify(ctx, path, skipHash, c, atOnce)
	if err == nil && r.Keys == 0 {
		return Report{}, fmt.Errorf("%s: %w", path, etcddb.ErrEmpty)
	}
	return r, err
}

func verify(ctx context.Context, path string, skipHash bool, c Checks, atOnce int) (Report, error) {
	var document []byte
	var r Report
	var last int64
	info, err := etcddb.Scan(path, etcddb.Options{SkipHashCheck: skipHash}, func(kv *mvccpb.KeyValue) error {
		if kv.ModRevision < last || kv.Version > 0 && (kv.CreateRevision < 1 || kv.CreateRevision > kv.ModRevision) {
			return fmt.Errorf("version %d of key %q, created at revision %d, is out of place at revision %d", kv.Version, kv.Key, kv.CreateRevision, kv.ModRevision)
		}
		last = kv.ModRevision
		if c.Document != "" && string(kv.Key) == c.Document {
			document = bytes.Clone(kv.Value) // nil when it was deleted
		}
		return ctx.Err()
	})
	if err != nil {
		return Report{}, errors.Join(ctx.Err(), err)
	}
	r.Info = info
	keys := []Decrypt{c.Decrypt, nil}
	if document != nil && c.Open != nil {
		r.Document, keys[1] = c.Open(document)
		r.Document.Found = true
	}
	for parts := uint64(1); ; parts *= 2 {
		t := tally{ctx: ctx, keys: keys, compacted: info.CompactRevision, atOnce: atOnce, seed: maphash.MakeSeed(), parts: parts, report: r}
		t.report.Kinds = map[string]int64{}
		err := t.count(path)
		if errors.Is(err, errTooMany) {
			continue
		}
		if err != nil {
			return Report{}, errors.Join(ctx.Err(), err)
		}
		return t.report, nil
	}
}

// errTooMany says that a part of the keys is more than may be known at a time.
var errTooMany = errors.New("too many keys")

// tally counts the objects of a snapshot, a part of the keys at a time.
type tally struct {
	ctx         context.Context
	keys        []Decrypt // the present ones, those of the document
	compacted   int64
	atOnce      int
	seed        maphash.Seed
	part, parts uint64
	report      Report
	live        map[uint64]state // by a hash of the key
	kinds       []string
	numbers     map[string]uint16
}

// state is what is known of the latest version of a key.
type state struct {
	kind                        uint16
	encrypted, unreadable, lost bool
}

func (t *tally) count(path string) error {
	t.numbers = map[string]uint16{}
	for t.part = 0; t.part < t.parts; t.part++ {
		t.live = map[uint64]state{}
		if _, err := etcddb.Scan(path, etcddb.Options{SkipHashCheck: true}, t.version); err != nil {
			if len(t.live) > t.atOnce {
				return errTooMany
			}
			return err
		}
		for _, s := range t.live {
			t.report.Keys++
			t.report.Kinds[t.kinds[s.kind]]++
			for n, is := range map[*int64]bool{&t.report.Encrypted: s.encrypted, &t.report.Unreadable: s.unreadable, &t.report.Lost: s.lost} {
				if is {
					*n++
				}
			}
		}
	}
	return nil
}

func (t *tally) version(kv *mvccpb.KeyValue) error {
	h := maphash.Bytes(t.seed, kv.Key)
	if h%t.parts != t.part {
		return nil
	}
	_, known := t.live[h]
	if kv.Version == 0 {
		if !known && kv.ModRevision > t.compacted {
			return fmt.Errorf("key %q is deleted at revision %d and was never written", kv.Key, kv.ModRevision)
		}
		delete(t.live, h)
		return nil
	}
	if !known && len(t.live) >= t.atOnce {
		t.live[h] = state{}
		return errTooMany
	}
	key := string(kv.Key)
	s := state{kind: t.kind(key)}
	if bytes.HasPrefix(kv.Value, []byte(encrypted)) && strings.HasPrefix(key, registry) {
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
	t.live[h] = s
	return t.ctx.Err()
}

var errNoKeys = errors.New("no keys of encryption at rest are configured (encryptionConfig)")

func (t *tally) decrypt(which int, key string, value []byte) error {
	if t.keys[which] == nil {
		return errNoKeys
	}
	return t.keys[which](t.ctx, key, value)
}

// registry is where Kubernetes' objects are.
const registry = "/registry/"

// kind is the number of the resource that a key is of.
func (t *tally) kind(key string) uint16 {
	name := kindOf(key)
	n, ok := t.numbers[name]
	if !ok {
		if len(t.kinds) > 1<<15 { // keys of others, in a form that we do not know
			name = "others"
			if n, ok = t.numbers[name]; ok {
				return n
			}
		}
		n = uint16(len(t.kinds))
		t.kinds, t.numbers[name] = append(t.kinds, name), n
	}
	return n
}

// kindOf is the resource that a key is of: Kubernetes writes /registry/RESOURCE/… or, for
// resources that are defined or aggregated, /registry/GROUP/RESOURCE/…, and two of the
// oldest in forms of their own.
func kindOf(key string) string {
	rest, ok := strings.CutPrefix(key, registry)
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
