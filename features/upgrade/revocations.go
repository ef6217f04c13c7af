package upgrade

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/peer"
)

// ignoresRevocations reports whether a daemon of that package version accepts revoked certificates of users and nodes.
// Revocations came in the same release as the site's settings.
func ignoresRevocations(packageVersion string) bool { return readsOnlyOwnFile(packageVersion) }

// NodeIgnoresRevocations reports whether the kubelet port of a node accepts revoked certificates.
func (k *Coordinator) NodeIgnoresRevocations(name string) bool {
	return ignoresRevocations(k.Installed(Host{Role: Node, Name: name}))
}

// RefuseUndoingRevocations returns an error if a new rollback would make a peer accept revoked certificates again.
func (k *Coordinator) RefuseUndoingRevocations(ctx context.Context) error {
	if err := k.Records.ReadIndex(ctx); err != nil {
		return fmt.Errorf("read the upgrade: %w: see `controld status`", err)
	}
	p, err := k.Plan()
	if err != nil {
		return err
	}
	p, err = k.lastEffectivePlan(p)
	if err != nil || p.Back {
		return err
	}
	if !slices.ContainsFunc(p.rollbackPlan().Hosts, func(h Host) bool { return h.Role == Peer && ignoresRevocations(h.Before[Peer.daemonName()]) }) {
		return nil
	}
	revoked, err := credentials.Revocations(k.Records)
	if err != nil || len(revoked) == 0 {
		return err
	}
	return fmt.Errorf("cannot roll back: 0.2.0 would accept the revoked certificates of %s again: to roll back anyway, add --accept-revoked, "+
		"and end their access by deleting their role bindings or by retiring the CAs", peer.SummarizeHosts(slices.Sorted(maps.Keys(revoked))))
}
