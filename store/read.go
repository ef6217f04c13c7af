package store

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// checkReadRevision refuses a revision that cannot be read when current is
// the newest one; 0 means current.
func (st *state) checkReadRevision(rev, current int64) error {
	switch {
	case rev > current:
		return rpctypes.ErrGRPCFutureRev
	case rev > 0 && rev < st.compactRev:
		return rpctypes.ErrGRPCCompacted
	}
	return nil
}

// execRange answers r, where current is the newest revision the reader may
// see: inside a transaction that has written, one more than st.rev.
func (st *state) execRange(r *pb.RangeRequest, current int64) (*pb.RangeResponse, error) {
	resp, versions, err := st.selectRange(r, current)
	if err == nil {
		resp.Kvs = rangeKeyValues(r, versions, nil)
	}
	return resp, err
}

// selectRange returns the response to r without its key-values, and the versions that belong there.
func (st *state) selectRange(r *pb.RangeRequest, current int64) (*pb.RangeResponse, []*Version, error) {
	if len(r.Key) == 0 {
		return nil, nil, rpctypes.ErrGRPCEmptyKey
	}
	if err := st.checkReadRevision(r.Revision, current); err != nil {
		return nil, nil, err
	}
	rev := r.Revision
	if rev <= 0 {
		rev = current
	}
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: current}}
	sp := newSpan(r.Key, r.RangeEnd)
	if r.CountOnly {
		resp.Count = st.count(sp, rev)
		return resp, nil, nil
	}

	// One more than the limit is fetched, to know whether there are more. A
	// limit counts after filtering and sorting. A target without an order
	// sorts ascending what the limit left, as in etcd.
	limit := int64(math.MaxInt64)
	if r.Limit > 0 && r.Limit < math.MaxInt64 && defaultOrder(r) && !filtered(r) {
		limit = r.Limit + 1
	}
	var kvs []*Version
	st.scan(sp, rev, func(kv *Version) bool {
		resp.Count++
		if passes(r, kv) {
			kvs = append(kvs, kv)
		}
		return int64(len(kvs)) < limit
	})
	if int64(len(kvs)) == limit {
		// The count is of all keys, also of those that are not fetched.
		rest := sp
		rest.key = kvs[len(kvs)-1].key
		resp.Count += st.count(rest, rev) - 1
	}
	sortKeyValues(kvs, r)
	if r.Limit > 0 && int64(len(kvs)) > r.Limit {
		kvs = kvs[:r.Limit]
		resp.More = true
	}
	return resp, kvs, nil
}

// messageCache lets the ranges of a transaction share their key-values. Without it, a transaction that repeats a large
// range would decompress many copies of it, on every peer.
type messageCache map[*Version]*mvccpb.KeyValue

// rangeKeyValues converts versions to the key-values of the response to r. cache may be nil.
func rangeKeyValues(r *pb.RangeRequest, versions []*Version, cache messageCache) []*mvccpb.KeyValue {
	if len(versions) == 0 {
		return nil
	}
	kvs := make([]*mvccpb.KeyValue, len(versions))
	for i, v := range versions {
		if r.KeysOnly {
			kvs[i] = v.withoutValue()
			if r.SortTarget != pb.RangeRequest_VALUE {
				// etcd 3.7 leaves the lease out unless it had to read the value.
				kvs[i].Lease = 0
			}
		} else if kvs[i] = cache[v]; kvs[i] == nil {
			kvs[i] = v.KeyValue()
			if cache != nil {
				cache[v] = kvs[i]
			}
		}
	}
	return kvs
}

func defaultOrder(r *pb.RangeRequest) bool {
	return r.SortOrder == pb.RangeRequest_NONE ||
		r.SortTarget == pb.RangeRequest_KEY && r.SortOrder == pb.RangeRequest_ASCEND
}

func filtered(r *pb.RangeRequest) bool {
	return r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
}

func passes(r *pb.RangeRequest, kv *Version) bool {
	return (r.MaxModRevision == 0 || kv.modRev <= r.MaxModRevision) &&
		(r.MinModRevision == 0 || kv.modRev >= r.MinModRevision) &&
		(r.MaxCreateRevision == 0 || kv.createRev <= r.MaxCreateRevision) &&
		(r.MinCreateRevision == 0 || kv.createRev >= r.MinCreateRevision)
}

// sortKeyValues sorts in place; ties stay in key order, so that the result is
// the same everywhere.
func sortKeyValues(kvs []*Version, r *pb.RangeRequest) {
	var by func(a, b *Version) int
	switch r.SortTarget {
	case pb.RangeRequest_VERSION:
		by = func(a, b *Version) int { return cmp.Compare(a.number, b.number) }
	case pb.RangeRequest_CREATE:
		by = func(a, b *Version) int { return cmp.Compare(a.createRev, b.createRev) }
	case pb.RangeRequest_MOD:
		by = func(a, b *Version) int { return cmp.Compare(a.modRev, b.modRev) }
	case pb.RangeRequest_VALUE:
		by = func(a, b *Version) int { return bytes.Compare(a.Value(), b.Value()) }
	default: // the key, in which order they already are
		if r.SortOrder == pb.RangeRequest_DESCEND {
			slices.Reverse(kvs)
		}
		return
	}
	if r.SortOrder == pb.RangeRequest_DESCEND {
		asc := by
		by = func(a, b *Version) int { return asc(b, a) }
	}
	slices.SortStableFunc(kvs, by)
}
