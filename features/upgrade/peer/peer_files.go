package peer

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// peerSettings are the site-wide lines of one peer's controld.yaml.
type peerSettings struct {
	// values has every line, without the contents of its files. complete has the lines whose files were all fetched.
	values, complete siteconfig.Settings
}

// errUnreadableConfig replaces the parser's error, which can quote the file.
var errUnreadableConfig = errors.New("its controld.yaml is missing, or this version cannot read it")

// readPeerSettings takes the settings from the configuration files that a peer has sent.
func readPeerSettings(files fetchedFiles) (peerSettings, error) {
	text, err := files.ReadFile(peer.DefaultConfigPath)
	if err != nil {
		return peerSettings{}, errUnreadableConfig
	}
	file, err := siteconfig.ParseHostFile(peer.DefaultConfigPath, text)
	if err != nil {
		return peerSettings{}, errUnreadableConfig
	}
	values := file.LinesFrom(emptyFiles{}).Settings()
	for key, setting := range values {
		values[key] = siteconfig.Setting{Value: setting.Value}
	}
	return peerSettings{values: values, complete: file.LinesFrom(files).Readable().Settings()}, nil
}

// readPeerFile also accepts a file that is invalid in other ways, so that such a fault hides no key.
func readPeerFile(files fetchedFiles) (upgrade.PeerFile, error) {
	text, err := files.ReadFile(peer.DefaultConfigPath)
	if err != nil {
		return upgrade.PeerFile{}, errUnreadableConfig
	}
	document, err := yamlfile.ToJSON(text)
	if err != nil {
		return upgrade.PeerFile{}, errUnreadableConfig
	}
	var lines map[string]json.RawMessage
	values := struct {
		BackupKeep int `json:"backupKeep"`
	}{peer.Default().BackupKeep}
	if json.Unmarshal(document, &lines) != nil || json.Unmarshal(document, &values) != nil {
		return upgrade.PeerFile{}, errUnreadableConfig
	}
	return upgrade.PeerFile{Keys: slices.Sorted(maps.Keys(lines)), BackupKeep: values.BackupKeep}, nil
}

// comparePeerSettings returns the disagreements that are certain, sorted by key. A file that was not fetched counts as
// equal to any other, but the rest of its line is still compared.
func comparePeerSettings(byPeer map[string]peerSettings) []siteconfig.Disagreement {
	values, complete := map[string]siteconfig.Settings{}, map[string]siteconfig.Settings{}
	for name, settings := range byPeer {
		values[name], complete[name] = settings.values, settings.complete
	}
	all := slices.Concat(siteconfig.Disagreements(values), siteconfig.Disagreements(complete))
	slices.SortStableFunc(all, func(a, b siteconfig.Disagreement) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(all, func(a, b siteconfig.Disagreement) bool { return a.Key == b.Key })
}

// fetchedFiles is a siteconfig.FileReader of what a peer has sent.
type fetchedFiles []sitebackup.ConfigFile

func (f fetchedFiles) ReadFile(path string) ([]byte, error) {
	for _, file := range f {
		if file.Path == filepath.Clean(path) && file.Omitted == "" {
			return file.Content, nil
		}
	}
	return nil, fs.ErrNotExist
}

func (f fetchedFiles) ListFiles(dir string) (names []string, _ error) {
	for _, file := range f {
		if filepath.Dir(file.Path) == filepath.Clean(dir) {
			names = append(names, filepath.Base(file.Path))
		}
	}
	if len(names) == 0 { // An empty directory looks like one that was not sent.
		return nil, fs.ErrNotExist
	}
	return names, nil
}

// emptyFiles is a siteconfig.FileReader in which every path exists and is empty.
type emptyFiles struct{}

func (emptyFiles) ReadFile(string) ([]byte, error)    { return nil, nil }
func (emptyFiles) ListFiles(string) ([]string, error) { return nil, nil }
