// Package security defines the security settings that all peers and nodes of a cluster share.
package security

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

const (
	// Key is the settings' key in the store. It is not visible through the Kubernetes API.
	Key = "/tripod/security"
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
	Legacy   Profile = ""         // a cluster of an earlier release that was not hardened
	Standard Profile = "standard" // the default of new clusters
	CIS      Profile = "cis"      // adds Pod Security, seccomp, PID limits and a wider audit policy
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

// Load reads a daemon's copy of the settings. Without a file, it returns the zero value.
func Load(stateDir string) (s Settings, err error) {
	path := filepath.Join(stateDir, FileName)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil {
		return s, fmt.Errorf("read the security settings in %s: %w", path, err)
	}
	return s, nil
}

// Save writes a daemon's copy of the settings.
func Save(stateDir string, s Settings) error {
	b, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the security settings: %w", err)
	}
	return atomicfile.Write(filepath.Join(stateDir, FileName), bytes.NewReader(append(b, '\n')), 0o600)
}
