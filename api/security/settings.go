// Package security defines the security settings that all peers and nodes of a cluster share.
package security

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	// Key is the settings' key in the store. It is not visible through the Kubernetes API.
	Key = "/tripod/security"
	// PeerReportsPrefix and a peer's ID form the key of that peer's report on its settings.
	PeerReportsPrefix = Key + "/peers/"
	// Path is the route at which nodes read the settings.
	Path = "/tripod/v1/security"
	// FileName is the name of a daemon's copy in its state directory.
	FileName = "security.json"
	// WireGuard is the value of Settings.PodEncryption that encrypts pod traffic between nodes.
	WireGuard = "wireguard"
)

// Profile names a set of security defaults.
type Profile string

// Each profile includes the protections of the previous one.
const (
	Legacy   Profile = ""         // a cluster of an earlier release, until the leader has hardened it
	Standard Profile = "standard" // the default of new clusters
	CIS      Profile = "cis"      // adds seccomp, PID limits and a wider audit policy
)

// Settings are a cluster's security settings. The zero value is the behaviour of earlier releases.
type Settings struct {
	Profile Profile `json:"profile,omitempty"`
	// TLSMinVersion is "1.2" or "1.3". Empty means 1.2.
	TLSMinVersion string `json:"tlsMinVersion,omitempty"`
	// PodEncryption is WireGuard or empty.
	PodEncryption string `json:"podEncryption,omitempty"`
}

// Hardened reports whether the protections of the standard profile apply.
func (s Settings) Hardened() bool { return s.Profile != Legacy }

// Stricter returns the stricter value of each setting.
func (s Settings) Stricter(other Settings) Settings {
	if other.Profile == CIS || s.Profile == Legacy {
		s.Profile = other.Profile
	}
	if other.TLSMinVersion == "1.3" {
		s.TLSMinVersion = other.TLSMinVersion
	}
	s.PodEncryption = cmp.Or(s.PodEncryption, other.PodEncryption)
	return s
}

// Validate rejects values that this release does not know.
func (s Settings) Validate() error {
	switch {
	case !slices.Contains([]Profile{Legacy, Standard, CIS}, s.Profile):
		return fmt.Errorf("unknown security profile %q: use standard or cis", s.Profile)
	case !slices.Contains([]string{"", "1.2", "1.3"}, s.TLSMinVersion):
		return fmt.Errorf("unknown minimum TLS version %q: use 1.2 or 1.3", s.TLSMinVersion)
	case s.PodEncryption != "" && s.PodEncryption != WireGuard:
		return fmt.Errorf("unknown pod encryption %q: use wireguard or none", s.PodEncryption)
	}
	return nil
}

// String describes the settings for an operator.
func (s Settings) String() string {
	traffic := "pod traffic not encrypted"
	if s.PodEncryption == WireGuard {
		traffic = "pod traffic encrypted with WireGuard"
	}
	return fmt.Sprintf("%s profile, TLS %s or later, %s", cmp.Or(s.Profile, "legacy"), cmp.Or(s.TLSMinVersion, "1.2"), traffic)
}

// Load reads a daemon's copy of the settings. Without a file, it returns the zero value.
func Load(stateDir string) (s Settings, err error) {
	path := filepath.Join(stateDir, FileName)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		var r Record
		r, err = Decode(b)
		s = r.Settings
	}
	if err != nil {
		return s, fmt.Errorf("read the security settings in %s: %w", path, err)
	}
	return s, nil
}

// Save writes a daemon's copy of the settings.
func Save(stateDir string, s Settings) error {
	b, err := json.Marshal(NewRecord(s))
	if err != nil {
		return fmt.Errorf("encode the security settings: %w", err)
	}
	return atomicfile.Write(filepath.Join(stateDir, FileName), bytes.NewReader(append(b, '\n')), 0o600)
}

// Sync makes a daemon's copy equal to s. It creates no file for the legacy profile.
func Sync(stateDir string, s Settings) error {
	if saved, err := Load(stateDir); err == nil && saved == s {
		return nil
	}
	return Save(stateDir, s)
}
