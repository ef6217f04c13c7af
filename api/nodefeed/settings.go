package nodefeed

import (
	"cmp"
	"encoding/json"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/api/timeapi"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Settings are the cluster's settings for all nodes. A nil field is unknown, and a node keeps its previous value. The
// values are shared and must not be modified.
type Settings struct {
	Security *security.Record   `json:"security,omitempty"`
	Trust    *pki.Trust         `json:"trust,omitempty"`
	Networks *networks.Networks `json:"networks,omitempty"`
	Time     *timeapi.Settings  `json:"time,omitempty"`
	Supply   *Supply            `json:"supply,omitempty"`
	DNS      *sitedns.Settings  `json:"dns,omitempty"`
	// Nodes is the section `nodes` of the site file, which features/siteconfig/nodesettings decodes.
	Nodes *json.RawMessage `json:"nodes,omitempty"`
}

// Supply tells a node how to use the built-in registry and apt repository.
type Supply struct {
	// Images is true if the registry has any images.
	Images bool `json:"images,omitempty"`
	// Apt is nil while the repository has no package.
	Apt *upkeepapi.Apt `json:"apt,omitempty"`
}

// merge returns s with the known fields of newer.
func (s Settings) merge(newer Settings) Settings {
	return Settings{
		Security: cmp.Or(newer.Security, s.Security),
		Trust:    cmp.Or(newer.Trust, s.Trust),
		Networks: cmp.Or(newer.Networks, s.Networks),
		Time:     cmp.Or(newer.Time, s.Time),
		Supply:   cmp.Or(newer.Supply, s.Supply),
		DNS:      cmp.Or(newer.DNS, s.DNS),
		Nodes:    cmp.Or(newer.Nodes, s.Nodes),
	}
}
