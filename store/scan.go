package store

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Scan calls f for each key of a range that exists at revision rev, in key order, until f returns false. key and
// rangeEnd follow etcd's convention, and rev 0 is the current revision. Unlike Range, it neither counts the remaining
// keys nor decompresses values. It holds no lock while f runs, and returns the same errors as Range.
func (s *Store) Scan(key, rangeEnd []byte, rev int64, f func(*Version) bool) error {
	return s.Snapshot().Scan(key, rangeEnd, rev, f)
}

// Scan is Store.Scan on the snapshot.
func (sn *Snapshot) Scan(key, rangeEnd []byte, rev int64, f func(*Version) bool) error {
	st := sn.st
	if st.alarmed(pb.AlarmType_CORRUPT) {
		return rpctypes.ErrGRPCCorrupt
	}
	if len(key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	if err := st.checkReadRevision(rev, st.rev); err != nil {
		return err
	}
	if rev <= 0 {
		rev = st.rev
	}
	st.scan(newSpan(key, rangeEnd), rev, f)
	return nil
}

// RangeCursor returns the response to a range request in parts, so that its values need not all be decompressed at the
// same time. Later writes and compactions do not affect it. It is for one goroutine.
type RangeCursor struct {
	request   *pb.RangeRequest
	last      *pb.RangeResponse
	remaining []*Version
}

// OpenRange is like Range, but returns a cursor over the response.
func (s *Store) OpenRange(r *pb.RangeRequest) (*RangeCursor, error) {
	st := s.view()
	if st.alarmed(pb.AlarmType_CORRUPT) {
		return nil, rpctypes.ErrGRPCCorrupt
	}
	resp, versions, err := st.selectRange(r, st.rev)
	if err != nil {
		return nil, err
	}
	return &RangeCursor{request: r, last: resp, remaining: versions}, nil
}

// Remaining returns the number of keys that Next has yet to return, and the total length of those keys and their values.
func (c *RangeCursor) Remaining() (keys, bytes int) {
	for _, v := range c.remaining {
		bytes += c.length(v)
	}
	return len(c.remaining), bytes
}

// Next returns the next part, which ends with the key that reaches maxKeys or maxBytes. Both must be positive. Only the
// last part has the fields Header, More and Count, and Next must not be called after it.
func (c *RangeCursor) Next(maxKeys, maxBytes int) (part *pb.RangeResponse, last bool) {
	n := 0
	for bytes := 0; n < min(maxKeys, len(c.remaining)) && bytes < maxBytes; n++ {
		bytes += c.length(c.remaining[n])
	}
	if part, last = c.last, n == len(c.remaining); !last {
		part = &pb.RangeResponse{}
	}
	part.Kvs, c.remaining = rangeKeyValues(c.request, c.remaining[:n], nil), c.remaining[n:]
	return part, last
}

func (c *RangeCursor) length(v *Version) int {
	if c.request.KeysOnly {
		return len(v.key)
	}
	return len(v.key) + v.valueLen
}
