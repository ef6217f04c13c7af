package bootstrap

import (
	"os"
	"path/filepath"
)

// incompleteJoinMarker exists from the moment that a host gets its first certificate until a join succeeds.
func (p Paths) incompleteJoinMarker() string { return filepath.Join(p.Root, "pki", "join-incomplete") }

// JoinCompleted reports whether a join has ever succeeded on this host. A certificate alone does not show that, because a
// join can fail after it has stored one.
func (p Paths) JoinCompleted() bool {
	_, certErr := os.Stat(p.ClientCert())
	_, markerErr := os.Stat(p.incompleteJoinMarker())
	return certErr == nil && markerErr != nil
}

// markJoinStarted must be called before the certificate is stored. It does nothing on a node that renews its certificate.
func (p Paths) markJoinStarted() error {
	if p.JoinCompleted() {
		return nil
	}
	return os.WriteFile(p.incompleteJoinMarker(), nil, 0o600)
}

func (p Paths) markJoinCompleted() error { return os.RemoveAll(p.incompleteJoinMarker()) }
