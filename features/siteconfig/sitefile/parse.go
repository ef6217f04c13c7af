package sitefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// Input is the text of a site file.
type Input struct {
	// Name is the file's name in messages, and Dir the absolute directory that its relative paths start from.
	Name, Dir string
	Text      []byte
}

// Read reads the file at path, or standard input if path is "-". Paths in a pipe start from the working directory.
func Read(path string, stdin io.Reader) (in Input, err error) {
	in.Name = path
	if path == "-" {
		in.Name = "standard input"
		in.Text, err = inputlimit.File.ReadAll(stdin)
	} else {
		in.Text, err = inputlimit.File.ReadFile(path)
	}
	if err != nil {
		return in, fmt.Errorf("read the site file: %w", err)
	}
	dir := filepath.Dir(path)
	if path == "/dev/stdin" || dir == "/dev/fd" || dir == "/proc/self/fd" {
		dir = "."
	}
	in.Dir, err = filepath.Abs(dir)
	return in, err
}

// Desired is what a valid file asks for.
type Desired struct {
	// Settings has only the keys that the file has.
	Settings siteconfig.Settings
	Sections sections.Sections

	input    Input
	document *yamlfile.Document
	// fromSite has the names of the exported files that are not on disk, so that the site's contents are kept.
	fromSite []string
}

var valueForms = yamlfile.Descriptions{
	Scalars:   map[reflect.Type]string{reflect.TypeFor[config.Value](): "a quantity, a percentage or a duration, such as 4Gi, 10% or 30s"},
	Strict:    true,
	Misplaced: misplacedKeys(),
}

func misplacedKeys() map[string]string {
	places := map[string]string{}
	for key := range yamlfile.Fields(reflect.TypeFor[config.Config]()) {
		places["nodes.settings."+key] = "each node has its own value of this key: write it in the node's noded.yaml"
	}
	for key := range yamlfile.Fields(reflect.TypeFor[nodesettings.Settings]()) {
		places[key] = "this is a setting of the nodes: write it below nodes.settings"
		places["nodes."+key] = places[key]
	}
	for key := range yamlfile.Fields(reflect.TypeFor[peer.Config]()) {
		places[key] = "each peer has its own value of this key: write it in the peer's controld.yaml"
	}
	places[siteconfig.PoolKey] = "in the site file, write these addresses as addressPools.default.addresses"
	return places
}

// Parse validates the file for a site with the stored settings, and reads the files that it names. stateDir is that of
// this peer. The error has the type yamlfile.Mistakes, with the first mistakes of each top-level key.
func (in Input) Parse(stateDir string, stored siteconfig.Settings) (*Desired, error) {
	document, err := yamlfile.ParseDocument(in.Name, in.Text)
	if err != nil {
		return nil, err
	}
	d := &Desired{input: in, document: document}
	if err := checkFormat(document.Values[formatKey]); err != nil { // The other keys may mean something else.
		return nil, document.Locate(err)
	}
	var file File
	var keys []string
	mistakes := in.checkNumbers()
	for _, key := range slices.Sorted(maps.Keys(document.Values)) {
		if slices.ContainsFunc(mistakes, func(m yamlfile.Mistake) bool { return m.Section == key }) {
			continue
		}
		if err := file.decode(key, document.Values[key]); err != nil {
			mistakes = append(mistakes, document.Locate(err)...)
			continue
		}
		keys = append(keys, key)
	}
	d.Sections = file.Sections
	source := siteconfig.Source{Dir: in.Dir, StateDir: stateDir, Stored: stored, OnStored: func(name string) { d.fromSite = append(d.fromSite, name) }}
	d.Settings, err = file.capture(keys, source)
	mistakes = slices.Concat(mistakes, document.Locate(err), document.Locate(d.keepOmittedNodeKeys(stored)), document.Locate(d.Sections.Validate()))
	if mistakes = d.appendInvalidValues(mistakes, stored); len(mistakes) > 0 {
		return nil, mistakes
	}
	return d, nil
}

// ParseForNewSite is Parse without a site. It also reads the file that a section names, which is otherwise left to Compare.
func (in Input) ParseForNewSite(stateDir string) (*Desired, error) {
	d, err := in.Parse(stateDir, nil)
	if err != nil || d.Sections.Storage == nil || d.Sections.Storage.ExternalCeph == nil {
		return d, err
	}
	keyring := d.Sections.Storage.ExternalCeph.Keyring
	if !filepath.IsAbs(keyring) {
		keyring = filepath.Join(in.Dir, keyring)
	}
	if _, _, err := cephapi.ReadKeyring(keyring); err != nil {
		return nil, d.Locate(fmt.Errorf("storage.externalCeph.keyring: %w", err))
	}
	return d, nil
}

// CheckHostLines refuses the lines of a controld.yaml that the file contradicts. A new site starts with those lines,
// and may then never get far enough to apply the file.
func (d *Desired) CheckHostLines(path string, lines siteconfig.Lines) error {
	own := lines.Settings()
	wanted := own.With(d.Settings)
	var errs []error
	for _, key := range own.Changed(wanted) {
		if _, isWritten := own[key]; isWritten {
			errs = append(errs, fmt.Errorf("%s: the file gives %s, but %s has %s: remove the key from %[3]s, or change the file", key, wanted.Get(key), path, own[key]))
		}
	}
	return errors.Join(errs...)
}

func checkFormat(value json.RawMessage) error {
	if value != nil && string(value) != fmt.Sprint(Format) {
		return fmt.Errorf("format: this release reads the format %d, not %s: correct the number, or upgrade Tripod", Format, value)
	}
	return nil
}

// decode sets one top-level key.
func (f *File) decode(key string, value json.RawMessage) error {
	alone, err := json.Marshal(map[string]json.RawMessage{key: value})
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	if err := yamlfile.CheckTypes(alone, fileType, valueForms); err != nil {
		return err
	}
	if err := json.Unmarshal(alone, f); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// capture returns the settings among the keys, except those that have an error.
func (f *File) capture(keys []string, source siteconfig.Source) (siteconfig.Settings, error) {
	settings := siteconfig.Settings{}
	var errs []error
	for _, key := range keys {
		var setting siteconfig.Setting
		var err error
		switch {
		case key == siteconfig.NodesKey:
			setting, err = captureNodes(f.Nodes)
		case slices.Contains(siteconfig.Keys(), key):
			setting, err = source.Capture(f.SiteConfig, key)
		default:
			continue
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		settings[key] = setting
	}
	return settings, errors.Join(errs...)
}

func captureNodes(nodes nodesettings.Site) (siteconfig.Setting, error) {
	value, err := json.Marshal(nodes)
	if err != nil {
		return siteconfig.Setting{}, fmt.Errorf("%s: %w", siteconfig.NodesKey, err)
	}
	return siteconfig.Setting{Value: value}, nil
}

// appendInvalidValues repeats the validation, which stops at its first error, without each key that has failed.
func (d *Desired) appendInvalidValues(mistakes yamlfile.Mistakes, stored siteconfig.Settings) yamlfile.Mistakes {
	remaining := maps.Clone(d.Settings)
	for {
		found := d.locate(stored.With(remaining).Validate())
		if len(found) == 0 {
			return mistakes
		}
		// A rule between two keys can fail only because the other one was set aside.
		follows := func(m yamlfile.Mistake) bool { return m.Section != "" && strings.Contains(found[0].Message, m.Section) }
		if !slices.ContainsFunc(mistakes, follows) {
			mistakes = append(mistakes, found...)
		}
		if _, isInFile := remaining[found[0].Section]; !isInFile {
			return mistakes
		}
		delete(remaining, found[0].Section)
	}
}

// Locate adds the line to an error about keys of the file. It returns any other error as it is.
func (d *Desired) Locate(err error) error {
	mistakes := d.locate(err)
	if !slices.ContainsFunc(mistakes, func(m yamlfile.Mistake) bool { return m.Line > 0 }) {
		return err
	}
	return mistakes
}

// installedDir matches the directory into which a check has installed the files of a setting.
var installedDir = regexp.MustCompile(`/[^\s"']*?[A-Za-z0-9]+-[0-9a-f]{8}/((?:` + siteconfig.FilesDir + `|` + siteconfig.SecretsDir + `)/)`)

// locate also replaces the names of installed copies with the paths that the file has.
func (d *Desired) locate(err error) yamlfile.Mistakes {
	mistakes := d.document.Locate(err)
	for i, m := range mistakes {
		setting, written := d.Settings[m.Section], leaves(m.Section, d.document.Values[m.Section])
		var paths []string
		for key, value := range leaves(m.Section, setting.Value) {
			var name, path string
			if json.Unmarshal([]byte(value), &name) != nil || json.Unmarshal([]byte(written[key]), &path) != nil {
				continue
			}
			if _, isFile := setting.Files[name]; isFile {
				paths = append(paths, name, path)
			}
		}
		mistakes[i].Message = strings.NewReplacer(paths...).Replace(installedDir.ReplaceAllString(m.Message, "$1"))
	}
	return mistakes
}
