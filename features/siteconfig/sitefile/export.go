package sitefile

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const exportHeader = "# A Tripod site. `controld config diff FILE` compares this file with a site, and\n# `controld config apply FILE` applies it. A key that is left out stays unchanged.\n"

// Exported is a site's file. It depends only on the settings, so equal sites give equal bytes.
type Exported struct {
	// Text has no secret.
	Text []byte
	// Files has the contents of the files that Text names, by relative path. The path of a directory ends with a slash.
	Files map[string][]byte
}

// Export reads the site through a peer.
func Export(ctx context.Context, admin hostapi.Target) (Exported, error) {
	var site siteconfig.Site
	var current sections.Sections
	var files map[string][]byte
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		site, err = readSite(ctx, admin)
		return err
	})
	group.Go(func() (err error) {
		current, files, err = sections.Export(ctx, admin)
		return err
	})
	if err := group.Wait(); err != nil {
		return Exported{}, err
	}
	exported, err := render(site, current)
	if err != nil {
		return Exported{}, err
	}
	maps.Copy(exported.Files, files)
	return exported, nil
}

func readSite(ctx context.Context, admin hostapi.Target) (siteconfig.Site, error) {
	return hostapi.Call(ctx, admin, siteconfig.SettingsRoute, hostapi.None{})
}

func render(site siteconfig.Site, current sections.Sections) (Exported, error) {
	if len(site.Disagreements) > 0 {
		return Exported{}, disagreementError(site.Disagreements)
	}
	stored := site.Settings.Get(siteconfig.NodesKey).Value
	if _, err := nodesettings.Decode(stored); err != nil {
		return Exported{}, fmt.Errorf("this release cannot read the site's section nodes: export on an upgraded peer: %w", err)
	}
	head, err := json.Marshal(File{Format: Format, Sections: current})
	if err != nil {
		return Exported{}, err
	}
	// The encoder would omit a setting whose value is zero, so the settings are appended as they are stored.
	document := bytes.TrimSuffix(head, []byte("}"))
	files := map[string][]byte{}
	for _, key := range settingKeys() {
		setting := site.Settings.Get(key)
		if key == siteconfig.NodesKey {
			if setting.Value, err = exportNodes(stored); err != nil {
				return Exported{}, err
			}
		}
		document = fmt.Appendf(document, ",%q:%s", key, setting.Value)
		for name, file := range setting.Files {
			files[name] = file.Content
		}
	}
	text, err := yamlfile.FromJSON(append(document, '}'))
	return Exported{Text: append([]byte(exportHeader), text...), Files: files}, err
}

// settingKeys returns the keys that are stored as siteconfig.Settings.
func settingKeys() []string { return append([]string{siteconfig.NodesKey}, siteconfig.Keys()...) }

func disagreementError(disagreements []siteconfig.Disagreement) error {
	var lines []string
	for _, d := range disagreements {
		lines = append(lines, "  "+d.Key+": "+describeValues(d))
	}
	return fmt.Errorf("the site has no single value for these keys, because its peers differ:\n%s\n"+
		"Write the value that you want into a file, run `controld config apply FILE`, and export again", strings.Join(lines, "\n"))
}

func describeValues(d siteconfig.Disagreement) string {
	var values []string
	for _, name := range slices.Sorted(maps.Keys(d.Values)) {
		values = append(values, d.Values[name]+" on "+name)
	}
	return strings.Join(values, ", ")
}
