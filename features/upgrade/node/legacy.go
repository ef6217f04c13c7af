package node

import (
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// recordPolledSettings passes on the settings that a peer of an earlier release sends only in the long poll.
func (m *Manager) recordPolledSettings(state upkeepapi.DesiredState) {
	m.polled.Store(&nodefeed.Settings{Time: state.Time, Supply: &nodefeed.Supply{Images: state.Images, Apt: state.Apt}})
	m.RepeatPolledSettings()
}

// RepeatPolledSettings passes them on again, because they may have arrived before the node knew its peer's release.
func (m *Manager) RepeatPolledSettings() {
	if polled := m.polled.Load(); polled != nil {
		m.Node.Feed.SetPolled(*polled)
	}
}
