package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	defaultTokenTTL = 24 * time.Hour
	// tokenSecretPrefix and a token's ID form the name of its Secret.
	tokenSecretPrefix = "bootstrap-token-"
	// maxNodeNameLength is what fits into the group of a bootstrap token.
	maxNodeNameLength = 250
	// tokenWriteTimeout is how long storing a token is retried.
	tokenWriteTimeout = 20 * time.Second
	// tokenAuditUser is the user name under which the audit log records new join tokens.
	tokenAuditUser = "system:tripod:join-tokens"
)

// TokenIssuer creates join tokens. All fields are required.
type TokenIssuer struct {
	Identity peer.Identity
	APIPort  int
	PKI      pki.Dir
	API      *localapi.Handle
	Records  records.Store
	Secrets  *secretstore.Store
	Catalog  func() (*supply.Catalog, error)
}

// Create makes a join token: a bootstrap token Secret that expires, in the
// form of https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/.
// In a hardened cluster, a peer token is a peerToken instead.
func (i *TokenIssuer) Create(ctx context.Context, q membershipapi.TokenRequest) (membershipapi.TokenResponse, error) {
	var out membershipapi.TokenResponse
	if q.TTL == 0 {
		q.TTL = defaultTokenTTL
	}
	if err := membershipapi.CheckTokenTTL(q.TTL); err != nil {
		return out, err
	}
	if err := checkNodeName(q); err != nil {
		return out, err
	}
	client, err := i.auditedClient()
	if err != nil {
		return out, err
	}
	catalog, err := i.Catalog()
	if err != nil {
		return out, err
	}
	return i.issueToken(ctx, client, q, catalog.Packages > 0 && !q.SkipApt)
}

func checkNodeName(q membershipapi.TokenRequest) error {
	switch {
	case q.NodeName == "":
	case q.Role != pki.RoleNode:
		return errors.New("only a node token can be made for a node name")
	case len(validation.IsDNS1123Subdomain(q.NodeName)) > 0 || len(q.NodeName) > maxNodeNameLength:
		return fmt.Errorf("%q is not a node name: use at most %d lower-case letters, digits, hyphens and dots", q.NodeName, maxNodeNameLength)
	}
	return nil
}

// issueToken stores a token, and with withApt also returns the command that sets up apt on a new host.
func (i *TokenIssuer) issueToken(ctx context.Context, client kubernetes.Interface, q membershipapi.TokenRequest, withApt bool) (membershipapi.TokenResponse, error) {
	var out membershipapi.TokenResponse
	ca, err := i.PKI.Authority()
	if err != nil {
		return out, err
	}
	tok, err := pki.NewToken(q.Role, pki.HashCA(ca.Cert))
	if err != nil {
		return out, err
	}
	if out.Expires, out.SingleUse, err = i.store(ctx, client, tok, q); err != nil {
		return out, err
	}
	out.Word = tok.Word()
	// Use this peer's own address, because no leader may be holding the virtual IP when the host joins.
	out.Host = i.Identity.Address
	if i.APIPort != apiserver.DefaultPort {
		out.Host = net.JoinHostPort(out.Host, strconv.Itoa(i.APIPort))
	}
	switch {
	case !withApt:
	case q.Role == pki.RoleNode:
		out.Apt, err = i.aptSetupCommand(tok)
	default:
		// Use a separate node token. The command ends up in the shell history of workers, and a peer token gives access
		// to the CA keys.
		var node membershipapi.TokenResponse
		node, err = i.issueToken(ctx, client, membershipapi.TokenRequest{Role: pki.RoleNode, TTL: q.TTL}, true)
		out.Apt = node.Apt
	}
	return out, err
}

// auditedClient returns the client that stores tokens, or an error if this peer cannot store any now.
func (i *TokenIssuer) auditedClient() (kubernetes.Interface, error) {
	if i.Identity.Alone {
		return nil, peer.ErrDrill
	}
	if _, err := i.API.Client(); err != nil {
		return nil, err
	}
	return kubernetes.NewForConfig(i.API.Server().LoopbackConfigAs(tokenAuditUser))
}

// store makes a token valid within the limits of q.
func (i *TokenIssuer) store(ctx context.Context, client kubernetes.Interface, tok pki.Token, q membershipapi.TokenRequest) (expires time.Time, singleUse bool, err error) {
	if tok.Role == pki.RolePeer {
		// A peer that lags may not know that the cluster is hardened.
		if err := retryTokenWrite(ctx, i.Secrets.Records.ReadIndex); err != nil {
			return expires, false, err
		}
		settings, err := i.Secrets.Settings()
		if err != nil {
			return expires, false, err
		}
		singleUse = settings.Hardened()
	}
	switch {
	case singleUse:
		expires, err = peerTokenStore{i.Secrets}.add(ctx, client, tok, q.TTL)
	case q.SingleUse && tok.Role != pki.RolePeer:
		err = errors.New("only a peer token can be limited to one use")
	case q.SingleUse:
		err = errors.New("a single-use token needs a hardened cluster: run `controld harden` first")
	default:
		expires, err = storeToken(ctx, client, tok, q.TTL, q.NodeName)
	}
	return expires, singleUse, err
}

func expiryAfter(ttl time.Duration) time.Time { return time.Now().Add(ttl).UTC().Truncate(time.Second) }

// storeToken creates the Secret of a token, unless it exists. It fails if another token has the same ID.
func storeToken(ctx context.Context, client kubernetes.Interface, tok pki.Token, ttl time.Duration, nodeName string) (expires time.Time, err error) {
	expires = expiryAfter(ttl)
	data := map[string]string{
		"token-id": tok.ID, "token-secret": tok.Secret,
		"expiration":                     expires.Format(time.RFC3339),
		"usage-bootstrap-authentication": "true",
		"description":                    "join token for a " + string(tok.Role) + ", made by controld",
	}
	switch tok.Role {
	case pki.RolePeer:
		data["auth-extra-groups"] = apiserver.GroupPeerBootstrappers
	case pki.RoleNode:
		if nodeName != "" {
			data["auth-extra-groups"] = jointoken.NodeNameGroup(nodeName)
		}
	default:
		return expires, fmt.Errorf("unknown role %q (known: peer, node)", tok.Role)
	}
	_, err = ensureTokenSecret(ctx, client, tok, data)
	return expires, err
}

// ensureTokenSecret creates the Secret of a token. It accepts an existing Secret only if that has the same secret and
// groups, as after a write whose response was lost.
func ensureTokenSecret(ctx context.Context, client kubernetes.Interface, tok pki.Token, data map[string]string) (stored *corev1.Secret, err error) {
	s := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: tokenSecretPrefix + tok.ID, Namespace: metav1.NamespaceSystem},
		Type:       corev1.SecretTypeBootstrapToken,
		StringData: data,
	}
	secrets, existed := client.CoreV1().Secrets(s.Namespace), false
	err = retryTokenWrite(ctx, func(ctx context.Context) (err error) {
		stored, err = secrets.Create(ctx, s, metav1.CreateOptions{})
		if existed = apierrors.IsAlreadyExists(err); existed {
			stored, err = secrets.Get(ctx, s.Name, metav1.GetOptions{})
		}
		return err
	})
	if err == nil && existed && (string(stored.Data["token-secret"]) != data["token-secret"] || string(stored.Data["auth-extra-groups"]) != data["auth-extra-groups"]) {
		return nil, duplicateIDError(tok)
	}
	return stored, err
}

// retryTokenWrite repeats an idempotent step, which may fail during startup and elections.
func retryTokenWrite(ctx context.Context, step func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, tokenWriteTimeout)
	defer cancel()
	for {
		err := step(ctx)
		if err == nil {
			return nil
		}
		if !delay.Sleep(ctx, 500*time.Millisecond) {
			return fmt.Errorf("store the join token: %w", err)
		}
	}
}
