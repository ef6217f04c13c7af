package hardening_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// These checks share the peer of peer_test.go, because a process can run only one.

func (p runningPeer) checkDryRuns(t *testing.T) {
	poll.UntilNoError(t, peerTimeout, "the cluster has an encryption key", func() error {
		if s, err := securityapi.NewClient(p.admin).SecretEncryption(t.Context()); err != nil || len(s.Keys) == 0 {
			return errors.Join(err, errors.New("there is no key"))
		}
		return nil
	})
	state := func() string {
		certificates, certificatesErr := securityapi.NewClient(p.admin).Certificates(t.Context())
		encryption, encryptionErr := securityapi.NewClient(p.admin).SecretEncryption(t.Context())
		ranges, rangesErr := networksapi.NewClient(p.admin).Networks(t.Context())
		series, _, seriesErr := admincredential.Load(p.cfg.StateDir)
		must(t, errors.Join(certificatesErr, encryptionErr, rangesErr, seriesErr))
		return fmt.Sprint(len(certificates.Authorities), certificates.APINames, encryption.Keys, ranges.Networks, series)
	}
	before, dryRun := state(), hostapi.WithDryRun(t.Context())
	expand := func(cidr string) error {
		pods, err := networks.ParseRanges(cidr)
		must(t, err)
		return networksapi.NewClient(p.admin).ExpandPodNetwork(dryRun, networksapi.ExpandRequest{Pods: pods})
	}
	_, err := securityapi.NewClient(p.admin).RotateEncryptionKey(dryRun)
	must(t, err)
	must(t, securityapi.NewClient(p.admin).RotateAuthorities(dryRun))
	must(t, securityapi.NewClient(p.admin).ChangeAPINames(dryRun, securityapi.APINamesChange{Add: []string{"api.example.com"}}))
	must(t, hostapi.Do(dryRun, p.admin, admincredential.RevokeRoute, hostapi.None{}))
	must(t, expand("10.244.0.0/15"))
	if expand("10.244.0.0/24") == nil {
		t.Error("got success for a smaller pod network, want a refusal")
	}
	if after := state(); after != before {
		t.Errorf("got the state %s, want %s", after, before)
	}
}

func (p runningPeer) checkTokenDeletion(t *testing.T) {
	for _, role := range []pki.Role{pki.RoleNode, pki.RolePeer} {
		_, err := membershipapi.NewClient(p.admin).Token(t.Context(), membershipapi.TokenRequest{Role: role, SkipApt: true})
		must(t, err)
		tokens, err := membershipapi.NewClient(p.admin).Tokens(t.Context())
		if err != nil || len(tokens) != 1 {
			t.Fatalf("got %v, %v; want only the new %s token", tokens, err, role)
		}
		request := membershipapi.DeleteTokenRequest{ID: tokens[0].ID}
		must(t, hostapi.Do(hostapi.WithDryRun(t.Context()), p.admin, membershipapi.DeleteTokenRoute, request))
		must(t, hostapi.Do(t.Context(), p.admin, membershipapi.DeleteTokenRoute, request))
		if hostapi.Do(t.Context(), p.admin, membershipapi.DeleteTokenRoute, request) == nil {
			t.Errorf("got success for a deleted %s token, want an error", role)
		}
	}
}
