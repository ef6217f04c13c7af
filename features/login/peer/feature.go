// Package peer exchanges a person's directory password for a short-lived, recorded client certificate. It stores
// nothing itself, and no other request depends on the directory.
package peer

import (
	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Feature serves logins, and warns while the directory cannot be used. record receives an event for each attempt.
func Feature(p *feature.Peer, ledger credentials.Ledger, record func(*audit.Event)) feature.Feature {
	h := handler{gate: newGate(), ledger: ledger, audit: record, log: p.Log, config: func() peer.LDAPConfig {
		config, _ := p.CurrentConfig()
		return config.LDAP
	}}
	c := &checker{Peer: p, recheck: make(chan struct{}, 1)}
	return feature.Feature{
		Routes:       []hostapi.Handler{hostapi.HandleRaw(loginapi.LoginRoute, h.serve), hostapi.Handle(loginapi.CheckRoute, c.check)},
		Tasks:        []feature.Task{{Name: "directory check", Run: c.run, Scope: feature.NotInDrill}},
		HostWarnings: c.warnings,
	}
}
