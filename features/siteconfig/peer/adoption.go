package peer

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/internal/records"
)

// adopt offers this peer's settings to a site without a record, and creates the record once every peer has offered.
func (m *Manager) adopt(ctx context.Context, missing records.Version) error {
	v := m.resolve()
	readable, _ := m.shareable(v.lines) // The others stay edits, of which the status warns.
	own := siteconfig.Offer{Format: siteconfig.Format, Name: m.id.Name, Settings: readable.Settings(), Baseline: readable.Baseline()}
	if v.state.Record != nil { // The store has lost its record, so this peer's copy counts for more than its file.
		own.Settings = v.Stored.With(v.Edits.Readable().Settings())
		maps.DeleteFunc(own.Settings, func(key string, s siteconfig.Setting) bool { return m.checkSecrets(key, s) != nil })
	}
	if err := own.Settings.Validate(); err != nil {
		return err
	}
	stored, _ := secretstore.List[siteconfig.Offer](m.deps.Secrets, siteconfig.OffersPrefix) // Its peer replaces an unreadable offer.
	offers := map[string]siteconfig.Offer{}
	for version, offer := range stored {
		offers[strings.TrimPrefix(version.Key, siteconfig.OffersPrefix)] = offer
	}
	if earlier, hasOffered := offers[m.id.ID]; !hasOffered || !isSameOffer(earlier, own) {
		poolEdited := hasOffered && earlier.Baseline[siteconfig.PoolKey] != own.Baseline[siteconfig.PoolKey]
		if err := m.setPool(ctx, readable, !poolEdited); err != nil {
			return err
		}
		if _, err := m.deps.Secrets.Write(ctx, map[string]any{siteconfig.OffersPrefix + m.id.ID: own}, missing); err != nil {
			return err
		}
		return records.ErrChanged // The next attempt reads the offer back with its version.
	}
	current := map[string]siteconfig.Offer{}
	for _, member := range m.deps.Raft.Members() {
		offer, hasOffered := offers[member.ID.String()]
		if !hasOffered {
			return errNoRecord
		}
		current[member.ID.String()] = offer
	}
	record := siteconfig.Adopt(current)
	record.Generation = 1
	values := map[string]any{siteconfig.RecordKey: record}
	for version := range stored {
		values[version.Key] = nil
	}
	_, err := m.deps.Secrets.Write(ctx, values, append(slices.Collect(maps.Keys(stored)), missing)...)
	return err
}

func isSameOffer(a, b siteconfig.Offer) bool {
	return maps.EqualFunc(a.Settings, b.Settings, siteconfig.Setting.Equal) && maps.Equal(a.Baseline, b.Baseline)
}

// setPool passes on the line siteconfig.PoolKey, if it is among the lines.
func (m *Manager) setPool(ctx context.Context, lines siteconfig.Lines, onlyIfMissing bool) error {
	line, isWritten := lines[siteconfig.PoolKey]
	if !isWritten {
		return nil
	}
	var addresses []string
	if err := json.Unmarshal(line.Setting.Value, &addresses); err != nil {
		return err
	}
	return m.deps.SetDefaultPool(ctx, addresses, onlyIfMissing)
}
