package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// List returns the join tokens that are neither expired nor revoked, sorted by ID.
func (i *TokenIssuer) List(ctx context.Context) ([]membershipapi.TokenInfo, error) {
	client, err := i.auditedClient()
	if err != nil {
		return nil, err
	}
	// This linearizable read also brings the local store up to date for the reads below.
	secrets, err := client.CoreV1().Secrets(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(corev1.SecretTypeBootstrapToken)})
	if err != nil {
		return nil, fmt.Errorf("list the Secrets of join tokens: %w", err)
	}
	settings, err := i.Secrets.Settings()
	if err != nil {
		return nil, err
	}
	tokens, now := []membershipapi.TokenInfo{}, time.Now()
	for n := range secrets.Items {
		secret := &secrets.Items[n]
		id := strings.TrimPrefix(secret.Name, tokenSecretPrefix)
		record, _, err := peerTokenStore{i.Secrets}.get(id)
		if err != nil {
			return nil, err
		}
		if record.validAt(now, secret) {
			tokens = append(tokens, membershipapi.TokenInfo{ID: id, Role: pki.RolePeer, Expires: record.Expires, SingleUse: record.SingleUse, Used: record.UsedBy != ""})
		} else if info, valid := describeTokenSecret(secret, settings.Hardened(), now); valid {
			tokens = append(tokens, info)
		}
	}
	return tokens, nil
}

// Delete revokes a join token by deleting its Secret.
func (i *TokenIssuer) Delete(ctx context.Context, id string) error {
	tokens, err := i.List(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(tokens, func(t membershipapi.TokenInfo) bool { return t.ID == id }) {
		// The message omits the argument, which may be a whole token.
		return errors.New("no valid join token has this ID: `controld token list` shows the IDs")
	}
	client, err := i.auditedClient()
	if err != nil || hostapi.IsDryRun(ctx) {
		return err
	}
	return client.CoreV1().Secrets(metav1.NamespaceSystem).Delete(ctx, tokenSecretPrefix+id, metav1.DeleteOptions{})
}

// describeTokenSecret describes an ordinary bootstrap token. In a hardened cluster, such a token can only join nodes.
func describeTokenSecret(secret *corev1.Secret, hardened bool, now time.Time) (info membershipapi.TokenInfo, valid bool) {
	groups := strings.Split(string(secret.Data["auth-extra-groups"]), ",")
	info = membershipapi.TokenInfo{ID: string(secret.Data["token-id"]), Role: pki.RoleNode, NodeName: jointoken.NodeNameOf(groups)}
	if !hardened && slices.Contains(groups, apiserver.GroupPeerBootstrappers) {
		info.Role = pki.RolePeer
	}
	if expiration := string(secret.Data["expiration"]); expiration != "" {
		var err error
		if info.Expires, err = time.Parse(time.RFC3339, expiration); err != nil || now.After(info.Expires) {
			return info, false
		}
	}
	return info, secret.Name == tokenSecretPrefix+info.ID && secret.DeletionTimestamp == nil && string(secret.Data["usage-bootstrap-authentication"]) == "true"
}
