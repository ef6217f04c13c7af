package kubeconfig

import (
	"bytes"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	// AdminUser is the user name of the day-to-day administrator.
	AdminUser = credentials.AdminUser
	// BreakGlassPath is the kubeconfig in system:masters that each peer of a hardened cluster keeps for emergencies.
	BreakGlassPath = "/etc/controld/" + breakGlassFile

	breakGlassFile = "break-glass.kubeconfig"
	mastersGroup   = "system:masters"
)

// adminState is what this peer's state directory says about admin certificates.
type adminState struct {
	hardened bool
	series   admincredential.Series
	synced   bool // the daemon has copied the series from the store
}

func (p *Peer) loadAdminState() (s adminState, err error) {
	settings, err := security.Load(p.stateDir)
	if err != nil || !settings.Hardened() {
		return s, err
	}
	s.hardened = true
	s.series, s.synced, err = admincredential.Load(p.stateDir)
	return s, err
}

func (s adminState) groups() []string {
	if s.hardened {
		return s.series.Groups()
	}
	return []string{mastersGroup}
}

// groupsFunc returns the groups that a certificate has after its renewal.
type groupsFunc func(subject pkix.Name) ([]string, error)

// renewedGroups is the groupsFunc for files that were handed out. A renewal must not undo a revocation, or extend an
// irrevocable admin certificate in a hardened cluster.
func (s adminState) renewedGroups(subject pkix.Name) ([]string, error) {
	if s.synced && s.series.Revokes(subject.Organization) {
		return nil, errors.New("its admin certificate was revoked: create a new kubeconfig with `controld kubeconfig`")
	}
	if s.hardened && subject.CommonName == AdminUser && slices.Equal(subject.Organization, []string{mastersGroup}) {
		if !s.synced {
			return nil, errors.New("this peer is still applying the security settings: try again when `controld status` shows that it is ready")
		}
		return s.groups(), nil
	}
	return subject.Organization, nil
}

// updateAdminGroups is the groupsFunc for the peer's own admin kubeconfig.
func (s adminState) updateAdminGroups(subject pkix.Name) ([]string, error) {
	groups := subject.Organization
	isAdmin := subject.CommonName == AdminUser && (slices.Equal(groups, []string{mastersGroup}) || slices.Contains(groups, admincredential.Group))
	if !isAdmin || s.hardened && !s.synced { // before the first sync, the admin group may have no role binding
		return groups, nil
	}
	return s.groups(), nil
}

// sameGroups ignores the order, which a certificate does not preserve.
func sameGroups(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// AdminGroups returns the groups of a new admin certificate.
func (p *Peer) AdminGroups() ([]string, error) {
	state, err := p.loadAdminState()
	return state.groups(), err
}

// checkAdminGroup reserves the admin group of a hardened cluster for admin certificates of the current series.
func (p *Peer) checkAdminGroup(user string, groups []string) error {
	if !slices.Contains(groups, admincredential.Group) {
		return nil
	}
	state, err := p.loadAdminState()
	if err == nil && state.hardened && (user != AdminUser || state.series.Revokes(groups)) {
		return fmt.Errorf("the group %s is reserved for the admin kubeconfig: omit --user and --group, or bind the role cluster-admin to this user", admincredential.Group)
	}
	return err
}

// WriteAdmin replaces the peer's admin kubeconfig at path and, in a hardened cluster, the break-glass kubeconfig beside it.
func (p *Peer) WriteAdmin(path string, now time.Time) error {
	state, err := p.loadAdminState()
	if err != nil {
		return err
	}
	if state.hardened {
		if err := p.writeBreakGlass(breakGlassBeside(path), now); err != nil {
			return err
		}
	}
	return p.write(path, p.server, AdminUser, state.groups(), now)
}

// RefreshAdmin renews the peer's admin kubeconfig at path, and reissues its certificate after hardening or a revocation.
// In a hardened cluster, it also creates or renews the break-glass kubeconfig beside it. It reports whether the admin
// kubeconfig changed.
func (p *Peer) RefreshAdmin(path string, now time.Time) (changed bool, err error) {
	state, err := p.loadAdminState()
	if err != nil {
		return false, err
	}
	var breakGlassErr error
	if state.hardened {
		if _, breakGlassErr = p.renewFile(breakGlassBeside(path), now, renewalPolicy{groupsOf: state.renewedGroups, issuer: localIssuer{p.pki}, confirmed: true}); errors.Is(breakGlassErr, fs.ErrNotExist) {
			breakGlassErr = p.writeBreakGlass(breakGlassBeside(path), now)
		}
	}
	renewal, err := p.renewFile(path, now, renewalPolicy{groupsOf: state.updateAdminGroups, issuer: localIssuer{p.pki}, confirmed: true})
	return renewal.Changed, errors.Join(err, breakGlassErr)
}

// RenewUserFile applies Renew to a file, and returns the renewed identities. Only if confirmed is set does it renew a
// certificate that has expired, is from a retired CA, or is in system:masters and from a CA that has been rotated.
func (p *Peer) RenewUserFile(path string, now time.Time, confirmed bool) (Renewal, error) {
	state, err := p.loadAdminState()
	if err != nil {
		return Renewal{}, err
	}
	return p.renewFile(path, now, renewalPolicy{groupsOf: state.renewedGroups, issuer: p.issuer, confirmed: confirmed})
}

func (p *Peer) renewFile(path string, now time.Time, policy renewalPolicy) (Renewal, error) {
	old, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil {
		return Renewal{}, fmt.Errorf("read kubeconfig: %w", err)
	}
	renewed, issued, err := p.renew(old, now, policy)
	if err != nil {
		return Renewal{}, fmt.Errorf("renew %s: %w", path, err)
	}
	if bytes.Equal(renewed, old) {
		return Renewal{}, nil
	}
	return Renewal{Changed: true, Issued: issued}, atomicfile.Replace(path, bytes.NewReader(renewed))
}

func breakGlassBeside(adminPath string) string {
	return filepath.Join(filepath.Dir(adminPath), breakGlassFile)
}

// writeBreakGlass uses the peer's own address, because the virtual IP may be down in an emergency.
func (p *Peer) writeBreakGlass(path string, now time.Time) error {
	return p.write(path, p.ownServer, credentials.BreakGlassUser, []string{mastersGroup}, now)
}

func (p *Peer) write(path, server, user string, groups []string, now time.Time) error {
	ca, err := p.pki.Authority()
	if err != nil {
		return err
	}
	file, err := pki.JSONKubeconfig(ca, server, user, groups, now)
	if err != nil {
		return err
	}
	return pki.WriteFile(path, file, 0o600)
}
