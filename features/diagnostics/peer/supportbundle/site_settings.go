package supportbundle

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// addStoredSettings adds the credentials in the site's record and in the peers' offers. A record also decodes an offer's settings.
func addStoredSettings(ctx context.Context, redactor *redact.Redactor, objects *ObjectReader) error {
	return objects.eachValue(ctx, siteconfig.Prefix, func(plain []byte) error {
		var record siteconfig.Record
		if json.Unmarshal(plain, &record) != nil {
			return errors.New("the site's settings cannot be decoded")
		}
		addSettingsRecord(redactor, record)
		return siteconfig.CheckFormat(record.Format)
	})
}

// addLocalSettings adds the credentials in this peer's copy, which also has files that the site has replaced or not taken
// yet. It skips what it cannot read, because controld cannot use that either.
func addLocalSettings(redactor *redact.Redactor, stateDir string) {
	if state, err := siteconfig.ReadState(stateDir); err == nil && state.Record != nil {
		addSettingsRecord(redactor, *state.Record)
	}
	root := siteconfig.InstallDir(stateDir)
	paths, _ := fs.Glob(os.DirFS(root), "*/*/*") // The pattern is valid.
	for _, path := range paths {
		if content, err := inputlimit.File.ReadFile(filepath.Join(root, path)); err == nil {
			_, name, _ := strings.Cut(path, "/")
			addSettingFile(redactor, name, content)
		}
	}
}

func addSettingsRecord(redactor *redact.Redactor, record siteconfig.Record) {
	all := []siteconfig.Settings{record.Settings, record.Previous}
	for _, p := range record.Peers {
		all = append(all, p.Undecided)
	}
	for _, settings := range all {
		for _, setting := range settings {
			redactor.AddEmbedded(string(setting.Value))
			for name, file := range setting.Files {
				addSettingFile(redactor, name, file.Content)
			}
		}
	}
}

// addSettingFile does not add the whole of a kubeconfig, whose addresses and names are needed in a diagnosis.
func addSettingFile(redactor *redact.Redactor, name string, content []byte) {
	if strings.HasPrefix(name, siteconfig.SecretsDir+"/") && !strings.HasSuffix(name, ".kubeconfig") {
		redactor.Add(string(content))
	} else {
		redactor.AddEmbedded(string(content))
	}
}
