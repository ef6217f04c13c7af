package etcddb

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"syscall"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/store"
)

// Options say how a file is read.
type Options struct {
	// SkipHashCheck takes a file whose checksum is missing, as in a database that
	// was copied from a server's directory, or wrong. Its pages are checked all
	// the same.
	SkipHashCheck bool
	// Unwrap is nil if the file is the database itself.
	Unwrap Unwrap
}

// Unwrap returns the database inside a file, such as an encrypted one, and its size.
type Unwrap func(file *os.File, size int64) (io.ReaderAt, int64, error)

// File is an open database.
type File struct {
	io.ReaderAt
	io.Closer
	Size int64
}

// Open opens a file without reading the database. unwrap may be nil.
func Open(path string, unwrap Unwrap) (File, error) {
	f, size, err := open(path)
	if err != nil {
		return File{}, err
	}
	if unwrap == nil {
		return File{f, f, size}, nil
	}
	database, size, err := unwrap(f, size)
	if err != nil {
		f.Close()
		return File{}, err
	}
	return File{database, f, size}, nil
}

// Info is what a file holds.
type Info struct {
	Revision        int64 `json:"revision"`
	CompactRevision int64 `json:"compactRevision"` // -1: never compacted
	Keys            int64 `json:"keys"`            // that exist at Revision
	Versions        int64 `json:"versions"`        // retained ones, tombstones too
	Leases          int   `json:"leases"`
	// Auth tells whether authentication is enabled.
	Auth  bool `json:"auth"`
	Users int  `json:"users"`
	Roles int  `json:"roles"`
	// LeasesMissing is how many keys were attached to a lease that is not in the
	// file; they are read without one.
	LeasesMissing int    `json:"leasesMissing,omitempty"`
	StorageVer    string `json:"storageVersion,omitempty"` // empty before etcd 3.6
	ClusterVer    string `json:"clusterVersion,omitempty"`
	Bytes         int64  `json:"bytes"` // size of the file
	// SHA256 is the checksum in the file, in hex; empty when it has none.
	SHA256 string `json:"sha256,omitempty"`
	// Verified: the checksum was compared with the bytes.
	Verified bool   `json:"verified"`
	Origin   Origin `json:"origin,omitzero"`
}

// hasSum tells whether a file of n bytes ends in a checksum: the database has
// whole pages.
func hasSum(n int64) bool { return n%512 == sha256.Size }

// Read reads a file: of this package, or of an etcd server from 3.4 on. Errors
// that are about the file's content wrap store.ErrDamagedSnapshot and name the
// file and the byte.
func Read(path string, o Options) (*store.Store, Info, error) {
	f, err := Open(path, o.Unwrap)
	if err != nil {
		return nil, Info{}, err
	}
	defer f.Close()
	size := f.Size
	sum, verified, err := check(f, size, path, o)
	if err != nil {
		return nil, Info{}, err
	}
	s, info, err := read(f, size-int64(len(sum)), path)
	info.Bytes, info.SHA256, info.Verified = size, hex.EncodeToString(sum), verified
	return s, info, err
}

// Verify compares a file's checksum with its bytes, and returns it in hex. unwrap may be nil.
func Verify(path string, unwrap Unwrap) (string, error) {
	f, err := Open(path, unwrap)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum, _, err := check(f, f.Size, path, Options{})
	return hex.EncodeToString(sum), err
}

func open(path string) (*os.File, int64, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // A pipe would wait for a writer.
	if err != nil {
		return nil, 0, fmt.Errorf("open the snapshot: %w", err)
	}
	size, err := checkedSize(f)
	if err != nil {
		f.Close()
		return nil, 0, fmt.Errorf("open the snapshot: %w", err)
	}
	return f, size, nil
}

// checkedSize returns the size of f, which must be a regular file of at most MaxFileBytes.
func checkedSize(f *os.File) (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if !fi.Mode().IsRegular() {
		return 0, fmt.Errorf("%s is not a regular file", f.Name())
	}
	if fi.Size() > MaxFileBytes {
		return 0, fmt.Errorf("%s is larger than %d GiB: check that this is the right file", f.Name(), MaxFileBytes>>30)
	}
	return fi.Size(), nil
}

// check reads the checksum at the end, nil when there is none, and compares it.
func check(r io.ReaderAt, size int64, name string, o Options) (sum []byte, verified bool, err error) {
	if !hasSum(size) {
		if o.SkipHashCheck {
			return nil, false, nil
		}
		return nil, false, fmt.Errorf("%s: byte %d: the file does not end in a checksum: it is cut off or compressed, or it was copied from an etcd data directory and needs --skip-hash-check: %w", name, size, store.ErrDamagedSnapshot)
	}
	sum = make([]byte, sha256.Size)
	if _, err := r.ReadAt(sum, size-sha256.Size); err != nil {
		return nil, false, fmt.Errorf("read %s: byte %d: %w", name, size-sha256.Size, err)
	}
	if o.SkipHashCheck {
		return sum, false, nil
	}
	if _, err := openPages(r, size-sha256.Size, name); err != nil { // Another large file is refused without being read.
		return nil, false, err
	}
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(r, 0, size-sha256.Size)); err != nil {
		return nil, false, fmt.Errorf("read %s: %w", name, err)
	}
	if got := h.Sum(nil); !bytes.Equal(got, sum) {
		return nil, false, fmt.Errorf("%s: byte %d: its checksum is %x, but the computed checksum is %x: %w", name, size-sha256.Size, sum, got, store.ErrDamagedSnapshot)
	}
	return sum, true, nil
}

// read reads a database of size bytes.
func read(r io.ReaderAt, size int64, name string) (*store.Store, Info, error) {
	d, err := newReader(r, size, name)
	if err != nil {
		return nil, Info{}, err
	}
	s, err := d.state()
	return s, d.info, err
}

func newReader(r io.ReaderAt, size int64, name string) (*reader, error) {
	p, err := openPages(r, size, name)
	if err != nil {
		return nil, err
	}
	d := &reader{pages: p}
	if d.buckets, err = p.buckets(); err != nil {
		return nil, err
	}
	for _, b := range []string{bucketKey, bucketMeta} {
		if _, ok := d.buckets[b]; !ok {
			return nil, p.damaged(0, "there is no bucket %q: it is not the database of an etcd server", b)
		}
	}
	return d, nil
}

// Scan reads a file as Read does, but keeps nothing: it hands each version to f, in the
// order of revisions, a tombstone with Version 0. An error of f counts as damage of the
// file. Keys and LeasesMissing of the Info are not known.
func Scan(path string, o Options, f func(*mvccpb.KeyValue) error) (Info, error) {
	file, err := Open(path, o.Unwrap)
	if err != nil {
		return Info{}, err
	}
	defer file.Close()
	size := file.Size
	sum, verified, err := check(file, size, path, o)
	if err != nil {
		return Info{}, err
	}
	d, err := newReader(file, size-int64(len(sum)), path)
	if err != nil {
		return Info{}, err
	}
	if _, err := d.builder(); err != nil {
		return d.info, err
	}
	err = d.versions(f)
	d.info.Revision = max(d.info.Revision, d.info.CompactRevision, 1)
	d.info.Bytes, d.info.SHA256, d.info.Verified = size, hex.EncodeToString(sum), verified
	return d.info, err
}

type reader struct {
	*pages
	buckets map[string]entry
	info    Info
}

// in calls f for the entries of a bucket, which need not exist.
func (d *reader) in(bucket string, f func(entry) error) error {
	b, ok := d.buckets[bucket]
	if !ok {
		return nil
	}
	if bucket == bucketKey {
		return d.each(b, f)
	}
	return d.each(b, func(e entry) error {
		if err := d.countMetadata(e); err != nil {
			return err
		}
		return f(e)
	})
}

func (d *reader) state() (*store.Store, error) {
	b, err := d.builder()
	if err != nil {
		return nil, err
	}
	if err := d.versions(b.Version); err != nil {
		return nil, err
	}
	s, missing, err := b.Build(d.info.Revision)
	if err != nil {
		return nil, d.damaged(0, "%v", err)
	}
	d.info.LeasesMissing = missing
	d.info.Revision = s.Revision()
	sn := s.Snapshot()
	defer sn.Close()
	d.info.Keys = sn.Keys()
	return s, nil
}

// builder reads everything but the versions.
func (d *reader) builder() (*store.Builder, error) {
	d.info.CompactRevision = -1
	var index, term uint64
	err := d.in(bucketMeta, func(e entry) (err error) {
		switch string(e.key) {
		case keyScheduledCompact, keyFinishedCompact:
			// A scheduled compaction is finished by whoever opens the database.
			rev, _, _, ok := parseRevision(e.value)
			if !ok {
				return d.damaged(e.off, "%s is %x", e.key, e.value)
			}
			d.info.CompactRevision = max(d.info.CompactRevision, rev)
		case keyConsistentIndex:
			index, err = d.number(e)
		case keyTerm:
			term, err = d.number(e)
		case keyStorageVersion:
			d.info.StorageVer = string(e.value)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if d.info.CompactRevision == 0 {
		d.info.CompactRevision = -1 // as etcd writes before the first one
	}
	if err := d.origin(index, term); err != nil {
		return nil, err
	}
	b, err := store.NewBuilder(d.info.CompactRevision)
	if err != nil {
		return nil, d.damaged(d.buckets[bucketMeta].off, "%v", err)
	}
	if err := d.leases(b); err != nil {
		return nil, err
	}
	return b, d.auth(b)
}

func (d *reader) number(e entry) (uint64, error) {
	if len(e.value) != 8 {
		return 0, d.damaged(e.off, "%s has %d bytes", e.key, len(e.value))
	}
	return binary.BigEndian.Uint64(e.value), nil
}

func (d *reader) leases(b *store.Builder) error {
	return d.in(bucketLease, func(e entry) error {
		l, ok := decodeLease(e.value)
		if !ok || len(e.key) != 8 || int64(binary.BigEndian.Uint64(e.key)) != l.ID {
			return d.damaged(e.off, "the lease %x does not decode", e.key)
		}
		d.info.Leases++
		if err := b.Lease(l); err != nil {
			return d.damaged(e.off, "%v", err)
		}
		return nil
	})
}

func (d *reader) auth(b *store.Builder) error {
	enabled, revision := false, uint64(0)
	err := d.in(bucketAuth, func(e entry) (err error) {
		switch string(e.key) {
		case keyAuthEnabled:
			enabled = bytes.Equal(e.value, []byte{1})
		case keyAuthRevision:
			revision, err = d.number(e)
		}
		return err
	})
	if err != nil {
		return err
	}
	var users []*authpb.User
	if err := d.in(bucketAuthUsers, func(e entry) error {
		u := &authpb.User{}
		if err := proto.Unmarshal(e.value, u); err != nil || !bytes.Equal(u.Name, e.key) {
			return d.damaged(e.off, "the user %q does not decode", e.key)
		}
		slices.Sort(u.Roles)
		users = append(users, u)
		return nil
	}); err != nil {
		return err
	}
	var roles []*authpb.Role
	if err := d.in(bucketAuthRoles, func(e entry) error {
		r := &authpb.Role{}
		if err := proto.Unmarshal(e.value, r); err != nil || !bytes.Equal(r.Name, e.key) {
			return d.damaged(e.off, "the role %q does not decode", e.key)
		}
		roles = append(roles, r)
		return nil
	}); err != nil {
		return err
	}
	d.info.Auth, d.info.Users, d.info.Roles = enabled, len(users), len(roles)
	if err := b.Auth(enabled, max(revision, 1), users, roles); err != nil {
		return d.damaged(d.buckets[bucketAuth].off, "%v", err)
	}
	return nil
}

// versions hands each to add, a tombstone with Version 0.
func (d *reader) versions(add func(*mvccpb.KeyValue) error) error {
	return d.in(bucketKey, func(e entry) error {
		rev, _, tombstone, ok := parseRevision(e.key)
		if !ok || rev < 1 {
			return d.damaged(e.off, "%x is not a revision", e.key)
		}
		kv := &mvccpb.KeyValue{}
		if err := proto.Unmarshal(e.value, kv); err != nil {
			return d.damaged(e.off, "the version at revision %d does not decode: %v", rev, err)
		}
		d.info.Revision = max(d.info.Revision, rev)
		if len(kv.Key) == 0 {
			return nil // a revision that was raised
		}
		d.info.Versions++
		switch {
		case tombstone:
			kv = &mvccpb.KeyValue{Key: kv.Key, ModRevision: rev}
		case kv.ModRevision != rev || kv.Version < 1:
			return d.damaged(e.off, "the version at revision %d says that it is version %d of revision %d", rev, kv.Version, kv.ModRevision)
		}
		if err := add(kv); err != nil {
			return d.damaged(e.off, "%v", err)
		}
		return nil
	})
}

// origin reads what the file says of where it was taken.
func (d *reader) origin(index, term uint64) error {
	o := &d.info.Origin
	err := d.in(bucketTripod, func(e entry) error {
		if string(e.key) == keyOrigin {
			if err := recordLimits.DecodeJSON(e.value, o); err != nil {
				return d.damaged(e.off, "its origin does not decode: %v", err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	o.Index, o.Term, o.Members, o.Removed = index, term, nil, nil
	if err := d.in(bucketCluster, func(e entry) error {
		if string(e.key) == keyClusterVersion {
			d.info.ClusterVer = string(e.value)
		}
		return nil
	}); err != nil {
		return err
	}
	if err := d.in(bucketMembers, func(e entry) error {
		var m Member
		if err := recordLimits.DecodeJSON(e.value, &m); err != nil {
			return d.damaged(e.off, "member %q does not decode: %v", e.key, err)
		}
		o.Members = append(o.Members, m)
		return nil
	}); err != nil {
		return err
	}
	return d.in(bucketMembersRemoved, func(e entry) error {
		id, err := strconv.ParseUint(string(e.key), 16, 64)
		if err != nil {
			return d.damaged(e.off, "removed member %q is not an ID", e.key)
		}
		o.Removed = append(o.Removed, id)
		return nil
	})
}

// parseRevision reads what appendRevision wrote.
func parseRevision(b []byte) (rev, sub int64, tombstone, ok bool) {
	if len(b) != revisionLen && len(b) != revisionLen+1 || b[8] != '_' {
		return 0, 0, false, false
	}
	rev, sub = int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[9:]))
	tombstone = len(b) > revisionLen
	return rev, sub, tombstone, rev >= 0 && sub >= 0 && (!tombstone || b[revisionLen] == 't')
}

func decodeLease(b []byte) (l store.Lease, ok bool) {
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return l, false
		}
		b = b[n:]
		if typ != protowire.VarintType {
			if n = protowire.ConsumeFieldValue(num, typ, b); n < 0 {
				return l, false
			}
			b = b[n:]
			continue
		}
		v, n := protowire.ConsumeVarint(b)
		if n < 0 {
			return l, false
		}
		b = b[n:]
		switch num {
		case 1:
			l.ID = int64(v)
		case 2:
			l.TTL = int64(v)
		case 3:
			l.Remaining = int64(v)
		}
	}
	return l, true
}

// ReadOrigin reads what a snapshot of size bytes says of where it was taken, from a few
// of its pages: neither its checksum nor the rest is looked at. An etcd server's says
// nothing. name is for errors.
func ReadOrigin(r io.ReaderAt, size int64, name string) (Origin, error) {
	if hasSum(size) {
		size -= sha256.Size
	}
	p, err := openPages(r, size, name)
	if err != nil {
		return Origin{}, err
	}
	d := &reader{pages: p}
	if d.buckets, err = p.buckets(); err != nil {
		return Origin{}, err
	}
	err = d.origin(0, 0)
	return d.info.Origin, err
}
