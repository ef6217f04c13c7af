package podsecurity

import (
	"encoding/json"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/store"
)

// BaselineKey exists once the namespaces that needed an exemption have it. Its value is a BaselineRecord.
const BaselineKey = security.Key + "/baseline"

// BaselineRecord is the value of BaselineKey.
type BaselineRecord struct {
	Format int `json:"format"`
}

// PeerSupport is the part of a peer's report that 0.2.0 lacks.
type PeerSupport struct {
	EnforcesBaseline bool `json:"enforcesBaseline,omitempty"`
}

// Enforcement says whether the default level applies to a cluster's state. It does not in the state of 0.2.0, whose
// workloads may need more, until the leader has exempted their namespaces. The zero value has observed an empty store.
type Enforcement struct {
	// recordRevision is that of BaselineKey, and oldReportRevision that of the latest report of a peer of 0.2.0.
	recordRevision, oldReportRevision int64
	hasCIS                            bool
}

// ReadEnforcement reads the current state of a store.
func ReadEnforcement(s *store.Store) (e Enforcement, err error) {
	r, err := s.Range(&pb.RangeRequest{Key: []byte(security.Key), RangeEnd: []byte(security.Key + "0")})
	if err != nil {
		return e, fmt.Errorf("read whether Pod Security is enforced: %w", err)
	}
	for _, kv := range r.Kvs {
		e.Observe(kv)
	}
	return e, nil
}

// Observe takes any key of a store or a snapshot. The versions of one key must come in order, and a deletion has Version 0.
func (e *Enforcement) Observe(kv *mvccpb.KeyValue) {
	switch key := string(kv.Key); {
	case key == BaselineKey && kv.Version == 0:
		e.recordRevision = 0
	case key == BaselineKey:
		e.recordRevision = kv.ModRevision
	case key == security.Key:
		record, _ := security.Decode(kv.Value) // A peer does not start with settings that it cannot decode.
		e.hasCIS = record.Profile == security.CIS
	case strings.HasPrefix(key, security.PeerReportsPrefix):
		var support PeerSupport
		if json.Unmarshal(kv.Value, &support) == nil && !support.EnforcesBaseline {
			e.oldReportRevision = max(e.oldReportRevision, kv.ModRevision)
		}
	}
}

// IsOn reports whether the default level is enforced. With the CIS profile, 0.2.0 has enforced it too.
func (e Enforcement) IsOn() bool { return e.hasCIS || e.IsRecorded() }

// IsRecorded reports whether BaselineKey exists and is current.
func (e Enforcement) IsRecorded() bool { return e.recordRevision > e.oldReportRevision }

// IsOutdated reports whether a peer has run 0.2.0 since BaselineKey was written, as after a rollback. That peer has
// admitted any pod, so the workloads must be checked again.
func (e Enforcement) IsOutdated() bool { return e.recordRevision != 0 && !e.IsRecorded() }
