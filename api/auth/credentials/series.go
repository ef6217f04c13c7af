package credentials

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// RevocationsPrefix and a user name form the store key of a Revocation. These keys are never deleted.
	RevocationsPrefix = "/tripod/revoked-users/"
	// AdminUser is the user name of the day-to-day administrator.
	AdminUser = "admin"
	// BreakGlassUser is the user name in the kubeconfig that each peer keeps for emergencies.
	BreakGlassUser = "break-glass"
	// NodePrefix and a node's name form its user name.
	NodePrefix = "system:node:"

	kubeletClientUser = "kube-apiserver-kubelet-client"
	seriesGroupPrefix = "tripod:series:"
	format            = 1
)

// ErrRevoked is wrapped by the errors of Check and Ledger for a certificate of an earlier series.
var ErrRevoked = errors.New("revoked")

// Identity is the subject of a client certificate.
type Identity struct {
	User   string   `json:"user"`
	Groups []string `json:"groups,omitempty"`
}

// Revocation is the latest revocation of a user's certificates.
type Revocation struct {
	Format int `json:"format"`
	// Series is random, so that nobody can obtain a certificate of a future series.
	Series string `json:"series"`
	// Time is only displayed.
	Time time.Time `json:"time"`
}

func (r Revocation) group() string { return seriesGroupPrefix + r.Series }

func isSeriesGroup(group string) bool { return strings.HasPrefix(group, seriesGroupPrefix) }

// hasAdminSeries reports whether the admin series alone applies. The peers sign such certificates without the store.
func (i Identity) hasAdminSeries() bool {
	return i.User == AdminUser && slices.Contains(i.Groups, admincredential.Group)
}

// Check returns an error if a certificate is revoked. It reads the local replica.
func Check(s records.Store, certificate Identity) error {
	if err := CheckAdminGroup(s, certificate.Groups); err != nil || certificate.hasAdminSeries() || IsReserved(certificate.User) {
		return err
	}
	var latest Revocation
	version, err := s.Get(RevocationsPrefix+certificate.User, &latest)
	if err != nil || version.Revision == 0 || slices.Contains(certificate.Groups, latest.group()) {
		return err
	}
	if node, isNode := strings.CutPrefix(certificate.User, NodePrefix); isNode {
		return fmt.Errorf("the certificate was %w when node %s was removed: %s", ErrRevoked, node, RejoinAdvice(node))
	}
	if certificate.User == AdminUser {
		// A restore can undo the hardening, and the peers' own admin kubeconfigs are then in no series.
		if hardened, err := isHardened(s); !hardened {
			return err
		}
	}
	return fmt.Errorf("the certificate of user %q was %w: ask an administrator for a new one", certificate.User, ErrRevoked)
}

// RejoinAdvice says how a host can get the name of a removed node.
func RejoinAdvice(node string) string {
	return "to join again, run `noded join --force` with a token from `controld token --node-name " + node + "`"
}

// CheckAdminGroup returns an error if groups are those of an administrator of an earlier series. Unlike Check, it
// applies to every kind of credential.
func CheckAdminGroup(s records.Store, groups []string) error {
	if !slices.Contains(groups, admincredential.Group) {
		return nil
	}
	var current admincredential.Series
	version, err := s.Get(admincredential.Key, &current)
	if err != nil || !current.Revokes(groups) {
		return err
	}
	if version.Revision == 0 {
		// Until the cluster is hardened, the group has no built-in binding and may be the operator's own. The stored
		// settings decide, because another peer can create the binding before this one restarts.
		if hardened, err := isHardened(s); !hardened {
			return err
		}
	}
	return fmt.Errorf("the admin certificate was %w: create a new kubeconfig with `controld kubeconfig` on a peer", ErrRevoked)
}

func isHardened(s records.Store) (bool, error) {
	var settings security.Settings
	_, err := s.Get(security.Key, &settings)
	return err == nil && settings.Hardened(), err
}

// IsReserved reports whether only the peers themselves have certificates for a user name. Those cannot be revoked.
func IsReserved(user string) bool { return user == BreakGlassUser || user == kubeletClientUser }

// PlainGroups returns the groups without those that name a series.
func (i Identity) PlainGroups() []string {
	return slices.DeleteFunc(append([]string{}, i.Groups...), func(group string) bool {
		return isSeriesGroup(group) || strings.HasPrefix(group, admincredential.SeriesGroupPrefix)
	})
}
