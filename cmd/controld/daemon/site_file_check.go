package daemon

import (
	"errors"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// CheckSiteSettingsForInit reports why the first peer of a new cluster would refuse cfg.SiteConfig, or ignore a part of
// its files. The caller has installed those files for itself, so the check does not run as the service's user. It sets the
// feature gates of the process, so only a command may call it.
func CheckSiteSettingsForInit(cfg peer.Config, emulatedVersion string) error {
	minor, err := kubeversion.Parse(emulatedVersion)
	if err != nil || kubeversion.CheckPeer(kubeversion.Built, minor) != nil {
		minor = kubeversion.Built // The version is unset, or the command rejects it.
	}
	cfg.EncryptionConfig = "" // It belongs to the host.
	if err := apiOptions(cfg).ApplyFeatureGates(minor); err != nil {
		return err
	}
	cfg = withoutPendingFiles(cfg)
	return errors.Join(checkSettings(cfg), checkIgnored(cfg, ""), checkGatesForInit(cfg, minor))
}
