// Package cis is a node's part of the CIS profile and of `controld audit cis`.
package cis

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/guard"
	"github.com/tripod-cluster/tripod/features/security/node/hardening"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const unit = "noded.service"

// RestrictServiceFiles makes noded's unit and configuration private to root, for CIS controls 4.1.1 and 4.1.9. The CIS
// profile does this at every start, because a package upgrade resets the unit's mode.
func RestrictServiceFiles(n *feature.Node) {
	restrictServiceFiles(evidence.SystemdUnitDirs, n.ConfigFile(), n.Log)
}

func restrictServiceFiles(unitDirs []string, configPath string, log *slog.Logger) {
	for _, f := range append(evidence.StatUnits(unitDirs, unit), evidence.StatExisting(configPath)...) {
		if !f.Mode.IsRegular() || f.Mode.Perm()&^0o600 == 0 {
			continue
		}
		if err := os.Chmod(f.Path, f.Mode.Perm()&0o600); err != nil {
			log.Warn("cannot restrict a file's mode for the CIS profile", "path", f.Path, "err", err)
		}
	}
}

// Inspector reports the state of this host for `controld audit cis`.
type Inspector struct {
	Node       *feature.Node
	Settings   security.Settings
	ClientCert *bootstrap.Manager
	Policies   *guard.Guard
	OtherCNI   func() string // names the third-party CNI that provides the pod network, if any
}

// Feature returns the Inspector's route.
func (i Inspector) Feature() feature.Feature {
	return feature.Feature{Routes: []hostapi.Handler{hostapi.Handle(evidence.NodeRoute, i.serveEvidence)}}
}

func (i Inspector) serveEvidence(context.Context, hostapi.None) (evidence.Node, error) {
	hostname, hostnameErr := os.Hostname()
	listeners, listenersErr := evidence.Listeners()
	cert, certErr := i.ClientCert.Certificate()
	if err := errors.Join(hostnameErr, listenersErr, certErr); err != nil {
		return evidence.Node{}, hostapi.WithStatus(http.StatusInternalServerError, err)
	}
	cfg := hardening.WithProfile(i.Node.Config(), i.Settings)
	paths := bootstrap.Paths{Root: cfg.StateDir}
	return evidence.Node{
		Hostname:                hostname,
		UnitFiles:               evidence.StatUnits(evidence.SystemdUnitDirs, unit),
		ConfigFiles:             evidence.StatExisting(i.Node.ConfigFile()),
		CredentialFiles:         evidence.Stat(paths.ClientCert(), paths.ServingCert()),
		CAFiles:                 evidence.Stat(paths.CA()),
		CNIFiles:                evidence.WithoutDirectories(evidence.StatTree(cfg.Network.CNIConfDir)),
		Listeners:               listeners,
		ProxyStatusPort:         cfg.Proxy.StatusPort,
		ClientCertificate:       evidence.Validity{NotBefore: cert.Leaf.NotBefore, NotAfter: cert.Leaf.NotAfter},
		PodPidsLimit:            cfg.PodPidsLimit,
		SeccompDefault:          cfg.SeccompDefault,
		EnforcesNetworkPolicies: cfg.Network.Policies != "none" && i.OtherCNI() == "",
		NetworkPolicyProblem:    i.Policies.Status().Problem,
	}, nil
}
