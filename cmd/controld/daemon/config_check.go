package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/startcheck"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/sandbox"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// CheckConfig reports why controld would not start with cfg, which was read from path, and what it would ignore. It sets
// the feature gates of the process, so only a command may call it.
func CheckConfig(cfg peer.Config, path string) error {
	unit := serviceSandbox(cfg, path)
	return errors.Join(checkAsService(cfg, path, clusterversion.LoadCopy(cfg.StateDir), checkStart), checkIgnored(cfg, path),
		startcheck.CredentialFiles(cfg, unit), startcheck.OutputPaths(cfg, unit), startcheck.Ports(cfg))
}

// serviceSandbox returns no restrictions for a configuration that is not meant for the packaged unit.
func serviceSandbox(cfg peer.Config, path string) sandbox.Unit {
	if cfg.StateDir != peer.DefaultStateDir && path != peer.DefaultConfigPath {
		return nil
	}
	return sandbox.Load("controld.service")
}

// CheckConfigForEnrollment is like CheckConfig for a host that is about to get a new identity or new state. It reports
// only what would prevent the start.
func CheckConfigForEnrollment(cfg peer.Config, path string) error {
	return checkForEnrollment(cfg, path, clusterversion.LoadCopy(cfg.StateDir))
}

// CheckConfigForInit is like CheckConfigForEnrollment for a new cluster, which may emulate an earlier Kubernetes version.
// It also refuses the feature gates that the new cluster would not follow.
func CheckConfigForInit(cfg peer.Config, path, emulatedVersion string) error {
	minor, err := kubeversion.Parse(emulatedVersion)
	if err != nil || kubeversion.CheckPeer(kubeversion.Built, minor) != nil {
		minor = clusterversion.LoadCopy(cfg.StateDir) // The version is unset, or the command rejects it.
	}
	return errors.Join(checkForEnrollment(cfg, path, minor), checkGatesForInit(cfg, minor))
}

// CheckIgnoredGates reports the feature gates that this host's cluster would not follow. They do not prevent a start,
// because earlier releases accepted them.
func CheckIgnoredGates(cfg peer.Config) error {
	return apiOptions(cfg).CheckIgnoredGates(clusterversion.LoadCopy(cfg.StateDir))
}

// checkGatesForInit accepts the gates of a host that is already a peer, so that `controld init` can be repeated.
func checkGatesForInit(cfg peer.Config, minor kubeversion.Minor) error {
	if _, err := peer.ReadIdentity(cfg.StateDir); errors.Is(err, peer.NoIdentity) {
		return apiOptions(cfg).CheckIgnoredGates(minor)
	}
	return nil
}

// CheckFeatureGates returns an error if a peer of a cluster with this Kubernetes version would refuse the feature gates.
func CheckFeatureGates(cfg peer.Config, minor kubeversion.Minor) error {
	return apiOptions(cfg).ValidateGates(minor)
}

func checkForEnrollment(cfg peer.Config, path string, minor kubeversion.Minor) error {
	check := func(cfg peer.Config) error { return checkSettings(withoutPendingFiles(cfg)) }
	err := checkAsService(cfg, path, minor, check)
	if namesFileIn(err, cfg.StateDir) { // The command gives these files to the service's user.
		return check(cfg)
	}
	return err
}

// namesFileIn searches the message, because the errors of client-go have the path only as text.
func namesFileIn(err error, dir string) bool {
	return err != nil && strings.Contains(err.Error(), filepath.Clean(dir)+"/")
}

// withoutPendingFiles omits each setting that, checked alone, fails on a file which the command, the start or systemd's
// LoadCredential will write.
func withoutPendingFiles(cfg peer.Config) peer.Config {
	files := func(c *peer.Config) []*string {
		return []*string{&c.EncryptionConfig, &c.AuthenticationConfig, &c.AuthenticationWebhook, &c.AuthorizationConfig,
			&c.AdmissionConfig, &c.AuditPolicy, &c.AuditWebhook, &c.SchedulerConfig}
	}
	for i, file := range files(&cfg) {
		if *file == "" {
			continue
		}
		alone := peer.Config{StateDir: cfg.StateDir, FeatureGates: cfg.FeatureGates, EnableAdmissionPlugins: cfg.EnableAdmissionPlugins, DisableAdmissionPlugins: cfg.DisableAdmissionPlugins}
		*files(&alone)[i] = *file
		if err := checkSettings(alone); !namesFileIn(err, filepath.Join(cfg.StateDir, "pki")) && !namesFileIn(err, "/run/credentials/controld.service") {
			continue
		}
		*file = ""
		switch file {
		case &cfg.AuditWebhook:
			cfg.AuditLog = "" // With "none", the webhook's audit policy would not be checked.
		case &cfg.AdmissionConfig:
			needsConfig := func(plugin string) bool { return plugin == "ImagePolicyWebhook" || plugin == "EventRateLimit" }
			cfg.EnableAdmissionPlugins = slices.DeleteFunc(slices.Clone(cfg.EnableAdmissionPlugins), needsConfig)
		}
	}
	return cfg
}

func checkAsService(cfg peer.Config, path string, minor kubeversion.Minor, check func(peer.Config) error) error {
	if err := apiOptions(cfg).ApplyFeatureGates(minor); err != nil {
		return err
	}
	if err := startcheck.InputFiles(cfg, serviceSandbox(cfg, path), apiOptions(cfg).NamedFiles()...); err != nil {
		return err
	}
	if cfg.StateDir != peer.DefaultStateDir { // Another directory may belong to another user.
		return check(cfg)
	}
	return peer.WithOwnershipHint(startcheck.AsUser("controld", func() error {
		if _, err := inputlimit.File.ReadFile(path); path == peer.DefaultConfigPath && errors.Is(err, fs.ErrPermission) {
			return err
		}
		return sandbox.ExplainUnreachable(check(cfg), cfg.StateDir, filepath.Dir(peer.DefaultConfigPath))
	}, startcheck.ServiceGroups()...), cfg.StateDir)
}

// checkStart adds to checkSettings the checks that need the peer's identity, if that can be read.
func checkStart(cfg peer.Config) error {
	id, err := peer.ReadIdentity(cfg.StateDir)
	if err != nil {
		return checkSettings(cfg)
	}
	cfg, _ = readdresspeer.FallbackListeners(cfg, id.Address)
	if id.Alone {
		cfg = restoreDrillConfig(cfg)
	}
	return errors.Join(cfg.CheckPeerAddress(id.Address), startcheck.ListenAddresses(cfg), startcheck.AuditLog(cfg), checkSettings(cfg))
}

// checkSettings runs the checks with which Run begins, and those that the API server makes later.
func checkSettings(cfg peer.Config) error {
	if _, err := checked(cfg); err != nil {
		return err
	}
	if cfg.AuditLog == "none" && cfg.AuditWebhook == "" {
		cfg.AuditPolicy = "" // The API server does not parse it.
	}
	return apiOptions(cfg).CheckContents()
}

// checkIgnored reports the parts of the files that have no effect. They do not prevent a start, because earlier
// releases ran with such files.
func checkIgnored(cfg peer.Config, path string) error {
	var err error
	for _, caFile := range []string{cfg.SnapshotS3.CAFile, cfg.BackupS3.CAFile} {
		bundle, _ := inputlimit.File.ReadFile(caFile) // The upload reports an unreadable file.
		if _, invalid := textfile.PEMBlocks(bundle); invalid != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", caFile, invalid))
		}
	}
	return errors.Join(yamlfile.CheckFiles(path), yamlfile.CheckCaseInsensitiveFiles(cfg.SchedulerConfig), apiOptions(cfg).CheckIgnored(), err)
}

// configFeature warns about the configuration files as they are now, long before a reboot would reveal a mistake.
func configFeature(p *feature.Peer, o Options) feature.Feature {
	if o.Load == nil {
		return feature.Feature{}
	}
	return feature.Feature{Check: func(_ context.Context, s *peer.Status) []health.Warning {
		code, effect := health.PeerConfigInvalid, "will fail at its next start"
		if cfg, err := o.Load(); err == nil && checkStart(cfg) == nil {
			if checkIgnored(cfg, o.ConfigPath) == nil && CheckIgnoredGates(cfg) == nil {
				return nil
			}
			code, effect = health.PeerConfigIgnored, "ignores a part of its configuration"
		}
		// A parser's error can quote a file with credentials, and the status has more readers than the files.
		name := p.Identity.Name
		return feature.AddProblems(s, []health.Warning{health.Newf(code, name, "controld on %s %s: `controld config --check` there shows why", name, effect)})
	}}
}
