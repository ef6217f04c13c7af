package enroll

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/security"
)

// SecurityOptions are the security flags of `controld init`. An empty field selects the default.
type SecurityOptions struct {
	Profile       string // "standard" (the default) or "cis"
	TLSMinVersion string // "1.2" (the default) or "1.3"
	PodEncryption string // "none" (the default) or "wireguard"
}

func (o SecurityOptions) validate() error {
	if err := checkChoice("--profile", o.Profile, string(security.Standard), string(security.CIS)); err != nil {
		return err
	}
	if err := checkChoice("--tls-min-version", o.TLSMinVersion, "1.2", "1.3"); err != nil {
		return err
	}
	return checkChoice("--pod-encryption", o.PodEncryption, security.WireGuard, "none")
}

func checkChoice(flag, value string, known ...string) error {
	if value == "" || slices.Contains(known, value) {
		return nil
	}
	return fmt.Errorf("%s %s is not known (known: %s)", flag, value, strings.Join(known, ", "))
}

// settings returns the settings of a new cluster.
func (o SecurityOptions) settings() security.Settings {
	s := security.Settings{Profile: cmp.Or(security.Profile(o.Profile), security.Standard), TLSMinVersion: o.TLSMinVersion}
	if o.PodEncryption == security.WireGuard {
		s.PodEncryption = security.WireGuard
	}
	return s
}

// checkRepeat returns an error if an option that is set contradicts the settings of the existing cluster.
func (o SecurityOptions) checkRepeat(stateDir string) error {
	current, err := security.Load(stateDir)
	if err != nil {
		return err
	}
	differences := slices.Concat(
		difference("security profile", cmp.Or(string(current.Profile), "legacy"), o.Profile),
		difference("minimum TLS version", cmp.Or(current.TLSMinVersion, "1.2"), o.TLSMinVersion),
		difference("pod encryption", cmp.Or(current.PodEncryption, "none"), o.PodEncryption))
	if len(differences) > 0 {
		return fmt.Errorf("the cluster exists already, but %s: `controld harden` changes the settings of a running cluster", strings.Join(differences, ", and "))
	}
	return nil
}
