package siteconfig

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
)

// HostFile is a peer's controld.yaml.
type HostFile struct {
	Config peer.Config
	// Keys are the site-wide keys that the file has, and PoolKey.
	Keys []string
}

// ReadHostFile reads the file as peer.LoadConfig does.
func ReadHostFile(path string) (HostFile, error) { return newHostFile(peer.LoadConfigKeys(path)) }

// ParseHostFile is ReadHostFile for the content of a file.
func ParseHostFile(path string, content []byte) (HostFile, error) {
	return newHostFile(peer.ParseConfigKeys(path, content))
}

func newHostFile(config peer.Config, written []string, err error) (HostFile, error) {
	isOmitted := func(key string) bool { return !slices.Contains(written, strings.ToLower(key)) }
	return HostFile{Config: config, Keys: slices.DeleteFunc(append(Keys(), PoolKey), isOmitted)}, err
}

// HostFileOf returns a file that has the keys in which config differs from the defaults.
func HostFileOf(config peer.Config) HostFile {
	written := slices.DeleteFunc(Keys(), func(key string) bool { return isDefault(key, Setting{Value: encodeValue(&config.SiteConfig, key)}) })
	if len(config.LoadBalancerAddresses) > 0 {
		written = append(written, PoolKey)
	}
	return HostFile{Config: config, Keys: written}
}

// Line is a key in a HostFile.
type Line struct {
	// Setting is Written if the files cannot be read. Err then says why.
	Setting Setting
	Err     error
	// Written has the paths as they stand in the file, and no files.
	Written Setting
}

// Lines has the lines of a HostFile by key.
type Lines map[string]Line

// Lines reads the files that the keys name.
func (f HostFile) Lines() Lines { return f.LinesFrom(localFiles{}) }

// LinesFrom is Lines for the files of another host.
func (f HostFile) LinesFrom(files FileReader) Lines {
	lines := Lines{}
	for _, key := range f.Keys {
		if key == PoolKey {
			addresses, _ := json.Marshal(append([]string{}, f.Config.LoadBalancerAddresses...)) // Strings always encode.
			lines[key] = Line{Setting: Setting{Value: addresses}, Written: Setting{Value: addresses}}
			continue
		}
		line := Line{Written: Setting{Value: encodeValue(&f.Config.SiteConfig, key)}}
		if line.Setting, line.Err = (Source{Dir: "/", StateDir: f.Config.StateDir, Files: files}).Capture(f.Config.SiteConfig, key); line.Err != nil {
			line.Setting = line.Written
		}
		lines[key] = line
	}
	return lines
}

// Settings returns the values of the lines other than PoolKey, defaults included.
func (l Lines) Settings() Settings {
	settings := Settings{}
	for key, line := range l {
		if key != PoolKey {
			settings[key] = line.Setting
		}
	}
	return settings
}

// Readable returns the lines whose files were read.
func (l Lines) Readable() Lines {
	return l.where(func(_ string, line Line) bool { return line.Err == nil })
}

func (l Lines) where(keep func(key string, line Line) bool) Lines {
	kept := Lines{}
	for key, line := range l {
		if keep(key, line) {
			kept[key] = line
		}
	}
	return kept
}

// WithReloadedFiles returns l with the new contents of those files that take effect without a reload: credentials, and
// what the API server reads again by itself. reread has the same keys.
func (l Lines) WithReloadedFiles(reread Lines) Lines {
	result := maps.Clone(l)
	for key, line := range reread.Readable() {
		before := Settings{key: l[key].Setting}
		if key == "authorizationConfig" || len(before.NeedRestart(Settings{key: line.Setting})) == 0 {
			result[key] = line
		}
	}
	return result
}

// Baseline has, by key, the lines of a peer's file that the site has taken note of.
type Baseline map[string]Mark

// Mark has the digests of a line as it is written, with its files other than credentials, and with all its files. The
// last two are empty if the files could not be read.
type Mark struct {
	Written   string `json:"written"`
	Documents string `json:"documents,omitempty"`
	Setting   string `json:"setting,omitempty"`
}

// Baseline returns the baseline against which no line is edited.
func (l Lines) Baseline() Baseline {
	baseline := Baseline{}
	for key, line := range l {
		mark := Mark{Written: digest(line.Written)}
		if line.Err == nil {
			mark.Documents, mark.Setting = digest(line.Setting.withoutCredentials()), digest(line.Setting)
		}
		baseline[key] = mark
	}
	return baseline
}

// EditedSince returns the lines that are new or have changed. A file that appears or disappears is no edit, so the
// operator may delete a credential that the site holds.
func (l Lines) EditedSince(baseline Baseline) Lines {
	marks := l.Baseline()
	return l.where(func(key string, _ Line) bool {
		now, before := marks[key], baseline[key]
		return now.Written != before.Written || now.Setting != "" && before.Setting != "" && now.Setting != before.Setting
	})
}

// withoutRenewals leaves out the edited lines in which only a credential has changed, and which the site has moved on from.
func (l Lines) withoutRenewals(baseline Baseline, site Settings) Lines {
	marks := l.Baseline()
	return l.where(func(key string, _ Line) bool {
		now, before := marks[key], baseline[key]
		return now.Written != before.Written || now.Documents != before.Documents || now.Documents == digest(site.Get(key).withoutCredentials())
	})
}

// Advance returns the baseline after the site has taken note of all lines except the skipped ones. It forgets a line that
// was removed, so writing it again is an edit.
func (b Baseline) Advance(lines, skipped Lines) Baseline {
	next := lines.Baseline()
	for key, mark := range next {
		before, known := b[key]
		_, isSkipped := skipped[key]
		switch {
		case known && (isSkipped || mark.Setting == "" && mark.Written == before.Written):
			next[key] = before
		case isSkipped:
			delete(next, key)
		}
	}
	return next
}
