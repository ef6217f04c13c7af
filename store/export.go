package store

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Versions calls f for every retained version, in the order of revisions. sub
// counts the changes that were made at one revision, from 0; a tombstone has
// Version 0. An error of f ends it and is returned. The key-values are shared:
// do not change them.
//
// It takes 8 bytes of memory for each key that did not change since the last
// compaction: those are kept by key, and are sorted first.
func (sn *Snapshot) Versions(f func(kv *mvccpb.KeyValue, sub int64) error) error {
	return sn.eachVersion(func(v *Version, sub int64) error { return f(v.KeyValue(), sub) })
}

// StreamVersions is like Versions, but reuses one message and one buffer for
// all calls. f must not keep kv or its value.
func (sn *Snapshot) StreamVersions(f func(kv *mvccpb.KeyValue, sub int64) error) error {
	kv := &mvccpb.KeyValue{}
	var buf []byte
	return sn.eachVersion(func(v *Version, sub int64) error {
		kv.Key, kv.Value = sharedBytes(v.key), sharedBytes(v.data)
		kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease = v.createRev, v.modRev, v.number, v.lease
		if v.base != nil {
			buf = v.AppendValue(buf[:0])
			kv.Value = buf
		}
		return f(kv, sub)
	})
}

func (sn *Snapshot) eachVersion(f func(v *Version, sub int64) error) error {
	st := sn.st
	var old []*Version
	st.keys.Scan(func(_ string, e entry) bool {
		if kv := e.oldest(); kv.modRev < st.compactRev {
			old = append(old, kv)
		}
		return true
	})
	slices.SortStableFunc(old, func(a, b *Version) int { return cmp.Compare(a.modRev, b.modRev) })
	var rev, sub int64
	each := func(kv *Version) error {
		sub++
		if kv.modRev != rev {
			rev, sub = kv.modRev, 0
		}
		return f(kv, sub)
	}
	for _, kv := range old {
		if err := each(kv); err != nil {
			return err
		}
	}
	for i := range st.log.n {
		if err := each(st.log.at(i)); err != nil {
			return err
		}
	}
	return nil
}

// Leases returns the leases at that moment, ordered by ID. The slice is the
// caller's.
func (sn *Snapshot) Leases() []Lease { return sn.st.leases.Values() }

// Alarms returns the alarms that were active, ordered by kind and member.
func (sn *Snapshot) Alarms() []*pb.AlarmMember { return sn.st.listAlarms(pb.AlarmType_NONE) }

// ClusterVersion is Store.ClusterVersion at that moment.
func (sn *Snapshot) ClusterVersion() string { return sn.st.clusterVersion }

// Size is Store.Size at that moment.
func (sn *Snapshot) Size() int64 { return sn.st.size }

// Keys is the number of keys that exist.
func (sn *Snapshot) Keys() int64 { return sn.st.count(span{toEnd: true}, sn.st.rev) }
