package bootstrap

import (
	"crypto/x509"
	"time"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// ErrUntold is the former name of ErrNetworksUnsupported.
//
// Deprecated: Use [ErrNetworksUnsupported].
var ErrUntold = ErrNetworksUnsupported

// Jumps is the former name of ClockJumpDetector.
//
// Deprecated: Use [ClockJumpDetector].
type Jumps = ClockJumpDetector

// Look is the former name of Check.
//
// Deprecated: Use [ClockJumpDetector.Check].
func (j *ClockJumpDetector) Look(now time.Time) time.Duration { return j.Check(now) }

// Note is the former name of Save.
//
// Deprecated: Use [Joined.Save].
func (j Joined) Note(dir string) error { return j.Save(dir) }

// KeepNetworks is the former name of SaveNetworks.
//
// Deprecated: Use [Paths.SaveNetworks].
func (p Paths) KeepNetworks(n networks.Networks) error { return p.SaveNetworks(n) }

// Knows is the former name of IsSameCluster.
//
// Deprecated: Use [Paths.IsSameCluster].
func (p Paths) Knows(chain []*x509.Certificate) bool { return p.IsSameCluster(chain) }

// Stateless is the former name of MissingStateError.
//
// Deprecated: Use [MissingStateError].
func Stateless(root, dir string) error { return MissingStateError(root, dir) }

// Take is the former name of Update.
//
// Deprecated: Use [Trust.Update].
func (t *Trust) Take(bundle pki.Trust) error { return t.Update(bundle) }
