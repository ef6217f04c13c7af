package bootstrap

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// joinRetryPeriod is how long a host counts as new after a failed join. Its node may become Ready without a second join,
// and the checks for new hosts must not block a later recovery.
const joinRetryPeriod = 7 * 24 * time.Hour

// incompleteJoinMarker exists from the moment that a host gets its first certificate until a join succeeds.
func (p Paths) incompleteJoinMarker() string { return filepath.Join(p.Root, "pki", "join-incomplete") }

// JoinCompleted reports whether a join has ever succeeded on this host. A certificate alone does not show that, because a
// join can fail after it has stored one. A host with an expired or damaged certificate counts as joined in any case, because
// nothing must block the renewal.
func (p Paths) JoinCompleted() bool {
	cert, certErr := LoadPair(p.ClientCert())
	if errors.Is(certErr, fs.ErrNotExist) {
		return false
	}
	marker, markerErr := os.Stat(p.incompleteJoinMarker())
	return markerErr != nil || certErr != nil || time.Now().After(cert.Leaf.NotAfter) || time.Since(marker.ModTime()) > joinRetryPeriod
}

// markJoinStarted must be called before the certificate is stored. A node that renews its certificate stays joined.
func (p Paths) markJoinStarted() error {
	if p.JoinCompleted() {
		return p.markJoinCompleted()
	}
	return os.WriteFile(p.incompleteJoinMarker(), nil, 0o600)
}

func (p Paths) markJoinCompleted() error { return os.RemoveAll(p.incompleteJoinMarker()) }
