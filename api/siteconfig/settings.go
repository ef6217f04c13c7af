package siteconfig

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
)

// Setting is the value of one key, with the files that it names. It must not be modified.
type Setting struct {
	// Value is compact JSON. A relative path in it is the name of one of Files.
	Value json.RawMessage `json:"value"`
	// Files are named by their key and their role, so equal contents give equal settings wherever they were read.
	Files map[string]File `json:"files,omitempty"`
}

// File is a file that travels with a setting, or a directory if its name ends with a slash.
type File struct {
	Content []byte `json:"content,omitempty"`
	// Reloaded is set if the API server reads the file again while it runs, except for the part in Fixed.
	Reloaded bool   `json:"reloaded,omitempty"`
	Fixed    string `json:"fixed,omitempty"`
	// Credential is set for a key, a token or a certificate, which may be renewed without an operator.
	Credential bool `json:"credential,omitempty"`
}

// Settings has values by key. A missing key has its default. Methods return new maps.
type Settings map[string]Setting

var defaults = func() Settings {
	config, all := peer.Default().SiteConfig, Settings{NodesKey: {Value: json.RawMessage("{}")}}
	for _, key := range keys {
		all[key] = Setting{Value: encodeValue(&config, key)}
	}
	return all
}()

// encodeValue gives an empty list or map one form.
func encodeValue(c *peer.SiteConfig, key string) json.RawMessage {
	value := fieldValue(c, key)
	text, _ := json.Marshal(value.Interface()) // These types always encode.
	if string(text) == "null" {
		if value.Kind() == reflect.Map {
			return json.RawMessage("{}")
		}
		return json.RawMessage("[]")
	}
	return text
}

func digest(v Setting) string {
	text, _ := json.Marshal(v) // Value was encoded or decoded as JSON.
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16])
}

// Equal reports whether two settings have the same value and the same files.
func (s Setting) Equal(other Setting) bool {
	return bytes.Equal(s.Value, other.Value) && maps.EqualFunc(s.Files, other.Files, func(a, b File) bool { return bytes.Equal(a.Content, b.Content) })
}

// readAtStart returns the part of a setting that the API server does not read again.
func (s Setting) readAtStart() Setting {
	fixed := Setting{Value: s.Value, Files: map[string]File{}}
	for name, file := range s.Files {
		switch {
		case !file.Reloaded:
			fixed.Files[name] = file
		case file.Fixed != "":
			fixed.Files[name] = File{Content: []byte(file.Fixed)}
		}
	}
	return fixed
}

// withoutCredentials returns the part of a setting that an operator has written.
func (s Setting) withoutCredentials() Setting {
	files := maps.Clone(s.Files)
	maps.DeleteFunc(files, func(_ string, file File) bool { return file.Credential })
	return Setting{Value: s.Value, Files: files}
}

// HasSecrets reports whether one of the files may hold a secret.
func (s Setting) HasSecrets() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.Files)), func(name string) bool { return strings.HasPrefix(name, SecretsDir+"/") })
}

// String describes a setting without the contents of its files. The checksum tells different contents apart, and is
// too short to confirm a guessed secret.
func (s Setting) String() string {
	if len(s.Files) == 0 {
		return string(s.Value)
	}
	return fmt.Sprintf("%s (file checksum %.4s)", s.Value, digest(Setting{Files: s.Files}))
}

// Get returns the value of a key, or its default.
func (s Settings) Get(key string) Setting {
	if setting, isSet := s[key]; isSet {
		return setting
	}
	return defaults[key]
}

func isDefault(key string, s Setting) bool { return s.Equal(defaults[key]) }

// With returns s with the given values, and without the keys that then have their default.
func (s Settings) With(changes Settings) Settings {
	result := Settings{}
	maps.Copy(result, s)
	if len(changes.destinations()) > 0 {
		maps.DeleteFunc(result, func(key string, _ Setting) bool { return slices.Contains(destinationKeys, key) })
	}
	maps.Copy(result, changes)
	maps.DeleteFunc(result, isDefault)
	return result
}

func (s Settings) destinations() []string {
	return slices.DeleteFunc(slices.Clone(destinationKeys), func(key string) bool { return isDefault(key, s.Get(key)) })
}

// Only returns the values of the given keys, defaults included.
func (s Settings) Only(keys ...string) Settings {
	result := Settings{}
	for _, key := range keys {
		result[key] = s.Get(key)
	}
	return result
}

// Changed returns the sorted keys whose values differ.
func (s Settings) Changed(other Settings) []string {
	all := slices.AppendSeq(slices.Collect(maps.Keys(s)), maps.Keys(other))
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(key string) bool { return s.Get(key).Equal(other.Get(key)) })
}

// NeedRestart returns the sorted keys for which a peer that runs with s must restart to run with other.
func (s Settings) NeedRestart(other Settings) []string {
	return slices.DeleteFunc(s.Changed(other), func(key string) bool {
		return isLive(key) || s.Get(key).readAtStart().Equal(other.Get(key).readAtStart())
	})
}

// RestartDigest is equal for two Settings unless a peer must restart between them.
func (s Settings) RestartDigest() string {
	var parts []string
	for _, key := range Settings(nil).NeedRestart(s) {
		parts = append(parts, key, digest(s[key].readAtStart()))
	}
	return digest(Setting{Files: map[string]File{"": {Content: []byte(strings.Join(parts, " "))}}})
}

// Values returns the values as a struct, in which a relative path is the name of a file of its setting.
func (s Settings) Values() (peer.SiteConfig, error) {
	values := peer.Default().SiteConfig
	for _, key := range keys {
		if setting, isSet := s[key]; isSet && !isDefault(key, setting) {
			if err := json.Unmarshal(setting.Value, fieldValue(&values, key).Addr().Interface()); err != nil {
				return values, fmt.Errorf("%s: %w", key, err)
			}
		}
	}
	return values, nil
}

// Validate checks the values and the size. It does not look into the files.
func (s Settings) Validate() error {
	size := 0
	for key, setting := range s {
		size += len(setting.Value)
		for name, file := range setting.Files {
			if size += len(name) + len(file.Content); !isFileName(name) {
				return fmt.Errorf("%s: %q is not the name of a setting's file", key, name)
			}
		}
	}
	if size > MaxBytes {
		return errTooLarge
	}
	values, err := s.ValuesIn("/")
	if err != nil {
		return err
	}
	return values.Validate()
}
