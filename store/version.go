package store

import (
	"unsafe"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Version is a key at one revision, in the form in which the store holds it. It is immutable and stays valid after a
// compaction. Its value may be compressed, so a cache should hold the Version and ask for the value when it needs it.
type Version struct {
	key  string
	data string   // the value, or a delta if base is not nil
	base *Version // its own base is always nil

	createRev, modRev int64
	number            int64 // counts the puts since the key was created; 0 in a tombstone
	lease             int64
	valueLen          int
}

// setValue stores value uncompressed, without copying it.
func (v *Version) setValue(value []byte) {
	v.data, v.base, v.valueLen = keyString(value), nil, len(value)
}

// Key returns the key.
func (v *Version) Key() string { return v.key }

// ModRevision returns the revision that wrote this version.
func (v *Version) ModRevision() int64 { return v.modRev }

// Deleted reports whether this version is the tombstone of a deletion.
func (v *Version) Deleted() bool { return !live(v) }

// ValueLen returns the length of the uncompressed value in bytes.
func (v *Version) ValueLen() int { return v.valueLen }

// Size returns the number of bytes that this version contributes to Store.Size.
func (v *Version) Size() int64 { return cost(v) }

// Value returns the value, which the caller must not modify. It allocates if the value is compressed.
func (v *Version) Value() []byte {
	if v.base == nil {
		return sharedBytes(v.data)
	}
	return v.AppendValue(make([]byte, 0, v.valueLen))
}

// ValueUsing is like Value, but expands a compressed value into *buffer. The result is valid until the buffer is reused.
func (v *Version) ValueUsing(buffer *[]byte) []byte {
	if v.base == nil {
		return sharedBytes(v.data)
	}
	*buffer = v.AppendValue((*buffer)[:0])
	return *buffer
}

// AppendValue appends the value to dst.
func (v *Version) AppendValue(dst []byte) []byte {
	if v.base == nil {
		return append(dst, v.data...)
	}
	return applyDelta(dst, sharedBytes(v.base.data), sharedBytes(v.data))
}

// KeyValue returns the version as a new etcd message, or nil if v is nil. The caller must not modify the bytes of its
// key and value.
func (v *Version) KeyValue() *mvccpb.KeyValue {
	if v == nil {
		return nil
	}
	kv := v.withoutValue()
	kv.Value = v.Value()
	return kv
}

func (v *Version) withoutValue() *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: sharedBytes(v.key), CreateRevision: v.createRev, ModRevision: v.modRev, Version: v.number, Lease: v.lease}
}

// sharedBytes returns the bytes of s without copying them, or nil if s is empty.
func sharedBytes(s string) []byte {
	if s == "" {
		return nil
	}
	return unsafe.Slice(unsafe.StringData(s), len(s))
}
