package sitefile

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
)

// nodeParts has the two keys of the section nodes. The site stores them as one value, but a file may have only one.
type nodeParts struct {
	Settings  json.RawMessage `json:"settings,omitempty"`
	Overrides json.RawMessage `json:"overrides,omitempty"`
}

// settingsFor returns the file's settings, in which a key that the section nodes leaves out has the stored value.
func (d *Desired) settingsFor(stored siteconfig.Settings) (siteconfig.Settings, error) {
	own, hasNodes := d.Settings[siteconfig.NodesKey]
	if !hasNodes {
		return d.Settings, nil
	}
	var written, merged, kept nodeParts
	for parts, value := range map[*nodeParts]json.RawMessage{&written: d.document.Values[siteconfig.NodesKey], &merged: own.Value, &kept: stored.Get(siteconfig.NodesKey).Value} {
		if err := json.Unmarshal(value, parts); err != nil {
			return d.Settings, fmt.Errorf("%s: %w", siteconfig.NodesKey, err)
		}
	}
	if written.Settings == nil {
		merged.Settings = kept.Settings
	}
	if written.Overrides == nil {
		merged.Overrides = kept.Overrides
	}
	value, err := json.Marshal(merged)
	if err != nil {
		return d.Settings, fmt.Errorf("%s: %w", siteconfig.NodesKey, err)
	}
	settings := maps.Clone(d.Settings)
	settings[siteconfig.NodesKey] = siteconfig.Setting{Value: value}
	return settings, nil
}

// exportNodes writes both keys, so that the export also removes what a site has got since.
func exportNodes(stored json.RawMessage) (json.RawMessage, error) {
	parts := nodeParts{Settings: json.RawMessage("{}"), Overrides: json.RawMessage("[]")}
	if err := json.Unmarshal(stored, &parts); err != nil {
		return nil, err
	}
	return json.Marshal(parts)
}

// removedNodeEntries names the settings and overrides that only the first of two values of the section has.
func removedNodeEntries(current, wanted json.RawMessage) (removed []string) {
	from, to := nodeEntries(current), nodeEntries(wanted)
	for _, group := range slices.Sorted(maps.Keys(from)) {
		if to[group] == nil {
			removed = append(removed, group)
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(from[group])) {
			if _, remains := to[group][key]; !remains {
				removed = append(removed, strings.TrimPrefix(key, ".")+" from "+group)
			}
		}
	}
	return removed
}

// nodeEntries returns the leaves of the settings and of each override. Its labels identify an override, not its position.
func nodeEntries(value json.RawMessage) map[string]map[string]string {
	var section struct {
		Settings  json.RawMessage `json:"settings"`
		Overrides []struct {
			Labels   labels.Set      `json:"labels"`
			Settings json.RawMessage `json:"settings"`
		} `json:"overrides"`
	}
	const common = "the node settings"
	entries := map[string]map[string]string{common: {}}
	if json.Unmarshal(value, &section) != nil { // nodesettings.Check has accepted both values.
		return entries
	}
	if section.Settings != nil {
		entries[common] = leaves("", section.Settings)
	}
	for _, o := range section.Overrides {
		group, found := "the node override for "+o.Labels.String(), leaves("", o.Settings)
		maps.Copy(found, entries[group])
		entries[group] = found
	}
	return entries
}

// keepOmittedNodeKeys completes the section nodes, and validates it as a whole.
func (d *Desired) keepOmittedNodeKeys(stored siteconfig.Settings) (err error) {
	if d.Settings, err = d.settingsFor(stored); err != nil {
		return err
	}
	if nodes, hasNodes := d.Settings[siteconfig.NodesKey]; hasNodes {
		return nodesettings.Check(nodes.Value)
	}
	return nil
}
