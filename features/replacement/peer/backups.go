package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"path"
	"slices"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const nodeConfigPath = "/etc/noded/noded.yaml"

// findBackups looks for the volumes that have no backup yet, and reports whether it has found one.
func (m *Manager) findBackups(ctx context.Context, r *replacement.Replacement) (found bool) {
	if !slices.ContainsFunc(r.Volumes, lacksBackup) {
		return false
	}
	session, sets, err := m.listSets(ctx)
	for i := range r.Volumes {
		v := &r.Volumes[i]
		switch {
		case !lacksBackup(*v):
		case err != nil:
			v.NoBackup = "the backups cannot be read: " + err.Error()
		default:
			chooseBackup(v, sets)
			found = found || v.Set != ""
		}
	}
	if err == nil && r.StorageConfig == "" {
		r.StorageConfig = m.readStorageConfig(ctx, session, sets, r.Node.Name)
	}
	return found
}

func lacksBackup(v replacement.Volume) bool { return v.Set == "" && v.Result == "" }

func (m *Manager) listSets(ctx context.Context) (*access.Session, []sitebackup.SetInfo, error) {
	session, err := m.Backups.Open(ctx, sitebackup.ReadOnly)
	if err != nil {
		return nil, nil, err
	}
	sets, err := session.Sets(ctx)
	return session, sets, err
}

// chooseBackup takes the sets from the newest. It goes by the PVC's UID, because an earlier PVC of that name had other
// data. Retention keeps the newest copy while the PVC exists.
func chooseBackup(v *replacement.Volume, sets []sitebackup.SetInfo) {
	v.NoBackup = "no set has its data"
	for _, set := range sets {
		switch saved := restoreclaim.VolumeOf(set.Set, string(v.ClaimUID)); {
		case saved.Outcome == sitebackup.Saved && set.Damage[saved.Data.Repository] == "":
			v.Set, v.Captured, v.NoBackup = set.ID, saved.Captured, ""
			return
		case saved.Outcome == sitebackup.Saved:
			v.NoBackup = "its backup in set " + set.ID + " is damaged"
		case saved.Outcome == sitebackup.Excluded:
			v.NoBackup = "it is excluded from the backups"
		}
	}
}

// renewBackup chooses a volume's set again, and reports whether that has changed. A backup that was running at the loss
// may have saved a newer copy, for which retention deletes the chosen one. An older copy needs another confirmation.
func renewBackup(v *replacement.Volume, sets []sitebackup.SetInfo) (changed bool) {
	confirmed := *v
	v.Set, v.Captured = "", time.Time{}
	if chooseBackup(v, sets); v.Set != "" && v.Captured.Before(confirmed.Captured) {
		v.NoBackup = "its copy in set " + confirmed.Set + " is missing or damaged, and the one in set " + v.Set + " is older"
		v.Set, v.Captured = "", time.Time{}
	}
	return v.Set != confirmed.Set
}

// readStorageConfig returns the key storage of a node's newest saved noded.yaml, or "". The other keys may have secrets.
func (m *Manager) readStorageConfig(ctx context.Context, session *access.Session, sets []sitebackup.SetInfo, node string) string {
	set := find(sets, func(s sitebackup.SetInfo) bool { return s.Format != 0 && s.MissingHosts[node] == "" })
	if set == nil {
		return ""
	}
	var file bytes.Buffer
	if err := session.Restic(set.Site.Repository).Dump(ctx, set.Site.Snapshot, path.Join(sitebackup.SiteHostsPath, node, nodeConfigPath), &file); err != nil {
		m.Log.Warn("cannot read the configuration of a lost node from its backup", "node", node, "set", set.ID, "err", err)
		return ""
	}
	text, err := storageSection(file.Bytes())
	if err != nil {
		m.Log.Warn("cannot parse the saved configuration of a lost node", "node", node, "set", set.ID, "err", err)
	}
	return text
}

func storageSection(file []byte) (string, error) {
	if err := inputlimit.File.CheckYAML(file); err != nil {
		return "", err
	}
	var config struct {
		Storage json.RawMessage `json:"storage"`
	}
	if err := yaml.Unmarshal(file, &config); err != nil || len(config.Storage) == 0 || string(config.Storage) == "null" {
		return "", err
	}
	text, err := yaml.Marshal(config)
	return string(text), err
}
