package noded

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/tripod-cluster/tripod/internal/diagnostics/evidence"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/noded/internal/security/hardening"
)

// systemdUnitDirs are the directories that may hold noded.service or its drop-ins. /lib is a link to /usr/lib on the
// supported distributions.
var systemdUnitDirs = []string{"/etc/systemd/system", "/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"}

func configFile(cfg config.Config) string { return filepath.Join(cfg.Dir, filepath.Base(config.Path)) }

// serviceFiles inspects noded.service and its drop-ins in dirs.
func serviceFiles(dirs []string) []evidence.File {
	var files []evidence.File
	for _, dir := range dirs {
		unit := filepath.Join(dir, "noded.service")
		files = slices.Concat(files, evidence.StatExisting(unit), evidence.StatTree(unit+".d"))
	}
	// This also drops a masked unit, which is a link to /dev/null.
	return slices.DeleteFunc(files, func(f evidence.File) bool { return !f.Mode.IsRegular() })
}

// restrictServiceFiles makes noded's unit and configuration private to root, for CIS controls 4.1.1 and 4.1.9. The CIS
// profile does this at every start, because a package upgrade resets the unit's mode.
func restrictServiceFiles(unitDirs []string, configPath string, log *slog.Logger) {
	for _, f := range append(serviceFiles(unitDirs), evidence.StatExisting(configPath)...) {
		if !f.Mode.IsRegular() || f.Mode.Perm()&^0o600 == 0 {
			continue
		}
		if err := os.Chmod(f.Path, f.Mode.Perm()&0o600); err != nil {
			log.Warn("cannot restrict a file's mode for the CIS profile", "path", f.Path, "err", err)
		}
	}
}

// serveEvidence reports the state of this host for `controld audit cis`.
func (d *daemon) serveEvidence(context.Context, hostapi.None) (evidence.Node, error) {
	hostname, hostnameErr := os.Hostname()
	listeners, listenersErr := evidence.Listeners()
	cert, certErr := d.certs.Client.Certificate()
	if err := errors.Join(hostnameErr, listenersErr, certErr); err != nil {
		return evidence.Node{}, hostapi.WithStatus(http.StatusInternalServerError, err)
	}
	cfg := hardening.WithProfile(d.config(), d.security)
	paths := bootstrap.Paths{Root: cfg.StateDir}
	return evidence.Node{
		Hostname:                hostname,
		UnitFiles:               serviceFiles(systemdUnitDirs),
		ConfigFiles:             evidence.StatExisting(configFile(cfg)),
		CredentialFiles:         evidence.Stat(paths.ClientCert(), paths.ServingCert()),
		CAFiles:                 evidence.Stat(paths.CA()),
		CNIFiles:                evidence.WithoutDirectories(evidence.StatTree(cfg.Network.CNIConfDir)),
		Listeners:               listeners,
		ProxyStatusPort:         cfg.Proxy.StatusPort,
		ClientCertificate:       evidence.Validity{NotBefore: cert.Leaf.NotBefore, NotAfter: cert.Leaf.NotAfter},
		PodPidsLimit:            cfg.PodPidsLimit,
		SeccompDefault:          cfg.SeccompDefault,
		EnforcesNetworkPolicies: !d.policy.disabled && d.podNetwork.Other() == "",
		NetworkPolicyProblem:    d.policy.enforcer.Status().Problem,
	}, nil
}
