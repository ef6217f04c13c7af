package peer

import (
	"encoding/json"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

const (
	keyPrefix    = "/tripod/fencing/"
	keyRangeEnd  = "/tripod/fencing0"
	settingsKey  = keyPrefix + "settings"
	leaseTimeKey = keyPrefix + "lease-time"
	leasePrefix  = keyPrefix + "leases/"
	// format is the number of the stored format of the settings and the records.
	format = 1
)

const (
	proofWitnesses = "witnesses"
	proofBMC       = "bmc"
)

// record is the stored form of a node's lease.
type record struct {
	Format int `json:"format"`
	// The record is void for any other cluster ID or Node. A restore and a recovery both change the cluster ID.
	Cluster uint64    `json:"cluster,string"`
	NodeUID types.UID `json:"nodeUID"`
	// Epoch is that of the settings at the last renewal.
	Epoch   string           `json:"epoch,omitempty"`
	Lease   fencing.Lease    `json:"lease"`
	Avoided []avoidedWitness `json:"avoided,omitempty"`
	// Requested means that an operator has revoked the lease. The node gets no new one while it is cordoned.
	Requested bool `json:"requested,omitempty"`

	// The leader writes the remaining fields, and the next renewal clears them.

	// Obstacle is FencingBlocked or FencingUnproven if the node is silent but cannot be fenced. It is stored so that every
	// peer can report it.
	Obstacle fencingapi.FencingState `json:"obstacle,omitempty"`
	FencedAt time.Time               `json:"fencedAt,omitzero"`
	Proof    string                  `json:"proof,omitempty"`
	// Pods names the pods of Lease.Deleting, so that the next leader finds them even if its cache is behind.
	Pods []podRef `json:"pods,omitempty"`
	// ReleasedVolumes names the PersistentVolumes that may be detached.
	ReleasedVolumes []string `json:"releasedVolumes,omitempty"`
}

type podRef struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"`
}

func (r record) revokedOrFenced() bool {
	return r.Lease.IsRevoked() || r.Lease.State == fencing.Fenced
}

// renewalID identifies one renewal through Raft.
type renewalID struct {
	lease    string
	sequence uint64
}

func (r record) renewal() renewalID { return renewalID{r.Lease.ID, r.Lease.Sequence} }

// decodeRecord returns an empty record and an error if this version cannot tell what the record means.
func decodeRecord(key string, value []byte) (record, error) {
	var r record
	if err := decode(key, value, &r, &r.Format); err != nil {
		return record{}, err
	}
	if r.Lease.State != fencing.Active && !r.revokedOrFenced() {
		return record{}, fmt.Errorf("%s in the store has the unknown state %q: upgrade this peer", key, r.Lease.State)
	}
	return r, nil
}

// decode reads a stored value. number must point to the format field of into.
func decode(key string, value []byte, into any, number *int) error {
	if err := json.Unmarshal(value, into); err != nil {
		return fmt.Errorf("%s in the store is damaged: %w", key, err)
	}
	if *number != format {
		return fmt.Errorf("%s in the store has format %d, but this version reads only format %d: upgrade this peer", key, *number, format)
	}
	return nil
}
