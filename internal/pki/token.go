package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"
)

// Role is what a join token admits.
type Role string

// The roles of a join token.
const (
	RolePeer Role = "peer" // a controld peer: receives the cluster's authorities
	RoleNode Role = "node" // a noded host: may ask for a kubelet certificate
)

// Token is a join token: which role, the bootstrap token (a Secret in
// kube-system that expires), and the hash by which the joining host knows the
// cluster. Its text form is one word,
//
//	tripod1.<role>.<id>.<secret>.<hash>
//
// where id and secret have the form of a Kubernetes bootstrap token (6 and 16
// characters of [a-z0-9]) and hash is the hex SHA-256 of the cluster CA's
// SubjectPublicKeyInfo.
type Token struct {
	Role   Role
	ID     string
	Secret string
	CAHash string
}

const tokenPrefix = "tripod1"

var (
	tokenID     = regexp.MustCompile(`^[a-z0-9]{6}$`)
	tokenSecret = regexp.MustCompile(`^[a-z0-9]{16}$`)
	tokenHash   = regexp.MustCompile(`^[0-9a-f]{64}$`)
)

// NewToken makes a token with a random ID and secret.
func NewToken(role Role, caHash string) (Token, error) {
	id, err := randomWord(6)
	if err != nil {
		return Token{}, err
	}
	secret, err := randomWord(16)
	if err != nil {
		return Token{}, err
	}
	return Token{Role: role, ID: id, Secret: secret, CAHash: caHash}, nil
}

// Word is the token's text form. It is a secret.
func (t Token) Word() string {
	return strings.Join([]string{tokenPrefix, string(t.Role), t.ID, t.Secret, t.CAHash}, ".")
}

// String hides the secret, so that a token can be logged.
func (t Token) String() string { return fmt.Sprintf("%s token %s", t.Role, t.ID) }

// Bearer is the bootstrap token that the API server takes as bearer token.
func (t Token) Bearer() string { return t.ID + "." + t.Secret }

// ParseToken reads TOKEN@HOST or TOKEN@HOST:PORT and returns the token and the
// address HOST:PORT (port 6443 where none is given). Errors never quote the
// secret.
func ParseToken(s string) (Token, string, error) {
	word, host, ok := strings.Cut(strings.TrimSpace(s), "@")
	if !ok || host == "" {
		return Token{}, "", errors.New("the join argument must have the form TOKEN@HOST: copy it whole from `controld token` on a peer")
	}
	f := strings.Split(word, ".")
	if len(f) != 5 || f[0] != tokenPrefix {
		return Token{}, "", errors.New("this is not a Tripod join token (tripod1.ROLE.ID.SECRET.HASH): copy it whole from `controld token` on a peer")
	}
	t := Token{Role: Role(f[1]), ID: f[2], Secret: f[3], CAHash: f[4]}
	switch {
	case t.Role != RolePeer && t.Role != RoleNode:
		return Token{}, "", fmt.Errorf("the join token has the unknown role %q (known: peer, node)", f[1])
	case !tokenID.MatchString(t.ID), !tokenSecret.MatchString(t.Secret), !tokenHash.MatchString(t.CAHash):
		return Token{}, "", errors.New("the join token is damaged (a part has the wrong length or characters): copy it whole from `controld token` on a peer")
	}
	if _, _, err := net.SplitHostPort(host); err != nil {
		host = net.JoinHostPort(strings.Trim(host, "[]"), "6443")
	}
	return t, host, nil
}

// HashCA is the hash of an authority that a token carries.
func HashCA(c *x509.Certificate) string {
	h := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(h[:])
}

// ErrWrongCluster says that the server showed no authority with the token's hash.
var ErrWrongCluster = errors.New("the server does not belong to the cluster of this join token (its CA has another hash)")

// missingCAError is the ErrWrongCluster of a server that shows no CA at all, as kube-apiserver does.
type missingCAError struct{}

func (missingCAError) Error() string {
	return "the server sent no CA certificate, so it is not a Tripod peer"
}
func (missingCAError) Unwrap() error { return ErrWrongCluster }

// PinnedTLS is the client configuration of a host that knows a cluster only by
// the hash of its CA: the chain that the server shows must end in that CA and
// name `kubernetes`. When the handshake succeeds, found is called with the CA, which
// may be an older one than that which signed the server's certificate. Certificate
// time errors are returned as x509.CertificateInvalidError with reason Expired.
func PinnedTLS(hash string, found func(*x509.Certificate)) *tls.Config {
	return pinnedTLSAt(hash, found, time.Time{})
}

// VerifyPinnedAt makes the check of PinnedTLS on a finished handshake, as of the given time.
func VerifyPinnedAt(cs tls.ConnectionState, hash string, at time.Time) error {
	return pinnedTLSAt(hash, nil, at).VerifyConnection(cs)
}

// pinnedTLSAt uses the time of the handshake if at is zero.
func pinnedTLSAt(hash string, found func(*x509.Certificate), at time.Time) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		ServerName:         ServerName,
		InsecureSkipVerify: true, // replaced by the check below: there is no root to verify with yet
		VerifyConnection: func(cs tls.ConnectionState) error {
			var root *x509.Certificate
			between := x509.NewCertPool()
			for _, c := range cs.PeerCertificates[1:] {
				between.AddCert(c)
				// The authority's own certificate lives longer than one by which another
				// certifies it.
				own := bytes.Equal(c.RawIssuer, c.RawSubject)
				if c.IsCA && HashCA(c) == hash && (root == nil || own) {
					root = c
				}
			}
			if len(cs.PeerCertificates) == 1 {
				return missingCAError{}
			}
			if root == nil {
				return ErrWrongCluster
			}
			pool := x509.NewCertPool()
			pool.AddCert(root)
			_, err := cs.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: between, DNSName: ServerName, CurrentTime: at})
			if err == nil && found != nil {
				found(root)
			}
			return err
		},
	}
}

func randomWord(n int) (string, error) {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	b := make([]byte, 0, n)
	buf := make([]byte, 2*n)
	for len(b) < n {
		if _, err := rand.Read(buf); err != nil {
			return "", fmt.Errorf("read random bytes: %w", err)
		}
		for _, c := range buf {
			if int(c) < 256/len(letters)*len(letters) && len(b) < n { // no modulo bias
				b = append(b, letters[int(c)%len(letters)])
			}
		}
	}
	return string(b), nil
}
