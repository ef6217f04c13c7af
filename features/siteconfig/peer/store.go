package peer

import (
	"context"
	"errors"
	"sync"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/internal/records"
)

var errNoRecord = errors.New("the site has no shared settings until every peer runs this version and serves: see `controld status`")

// recordCache decrypts each revision of the record once.
type recordCache struct {
	mu      sync.Mutex
	version records.Version
	record  *siteconfig.Record
}

// read returns nil if the site has no record. The result must not be modified.
func (c *recordCache) read(store *secretstore.Store) (*siteconfig.Record, records.Version, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	version, err := store.Records.Get(siteconfig.RecordKey, nil)
	if err != nil {
		return nil, version, err
	}
	if version == c.version {
		return c.record, version, nil
	}
	record := &siteconfig.Record{}
	version, err = store.Get(siteconfig.RecordKey, record)
	switch {
	case version.Revision == 0 && err == nil:
		record = nil
	case errors.Is(err, seal.ErrUnknownSecretKey):
		// 0.2.0 does not know the record, so a key rotation after a rollback leaves it unreadable. The peers offer their copies.
		record = nil
	case err != nil:
		return nil, version, err
	default:
		if err := siteconfig.CheckFormat(record.Format); err != nil {
			return nil, version, err
		}
	}
	c.version, c.record = version, record
	return record, version, nil
}

// stored returns the record in the local replica, or errNoRecord.
func (m *Manager) stored() (siteconfig.Record, records.Version, error) {
	record, version, err := m.records.read(m.deps.Secrets)
	if err != nil {
		return siteconfig.Record{}, version, err
	}
	if record == nil {
		return siteconfig.Record{}, version, errNoRecord
	}
	return *record, version, nil
}

// write stores the next generation of the record, unless another peer has written since it was read.
func (m *Manager) write(ctx context.Context, record siteconfig.Record, read records.Version) error {
	record.Generation++
	_, err := m.deps.Secrets.Write(ctx, map[string]any{siteconfig.RecordKey: record}, read)
	return err
}

// Record returns the site's record for a joining peer, or nil if there is none.
func (m *Manager) Record() (*siteconfig.Record, error) {
	record, _, err := m.records.read(m.deps.Secrets)
	return record, err
}

// Disagreements returns the keys on which the peers' files differed when the site adopted them.
func (m *Manager) Disagreements() ([]siteconfig.Disagreement, error) {
	record, err := m.Record()
	if record == nil {
		return nil, err
	}
	return record.Disagreements(), nil
}
