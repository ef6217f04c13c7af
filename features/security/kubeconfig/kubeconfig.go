// Package kubeconfig creates and renews kubeconfigs with client certificates signed by the cluster CA. It runs on a
// peer. The peer's own files need no running cluster; for those that are handed out, see UseDaemon.
package kubeconfig

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Peer issues kubeconfigs with the CA of the peer on this host.
type Peer struct {
	pki       pki.Dir
	stateDir  string
	server    string // the virtual IP if the cluster has one
	ownServer string
	issuer    issuer // for the files that are handed out
}

// Open reads the identity of the peer on this host. It requires root.
func Open(c peer.Config) (*Peer, error) {
	id, err := peer.ReadIdentity(c.StateDir)
	if errors.Is(err, os.ErrPermission) {
		return nil, errors.New("this reads the cluster's certificate authority: run it as root")
	}
	if err != nil {
		return nil, err
	}
	return ForPeer(c, id), nil
}

// ForPeer is like Open for a peer whose identity is known.
func ForPeer(c peer.Config, id peer.Identity) *Peer {
	url := func(host string) string { return "https://" + net.JoinHostPort(host, strconv.Itoa(c.APIPort)) }
	dir := pki.Dir(filepath.Join(c.StateDir, "pki"))
	return &Peer{pki: dir, issuer: localIssuer{dir}, stateDir: c.StateDir, server: url(cmp.Or(id.Cluster.VIP, id.Address)), ownServer: url(id.Address)}
}

// New returns a kubeconfig for a user and its groups. The certificate lifetime is between one minute and one year.
func (p *Peer) New(user string, groups []string, lifetime time.Duration, now time.Time) ([]byte, error) {
	if err := (credentials.Request{User: user, Groups: groups, Lifetime: lifetime}).Validate(); err != nil {
		return nil, err
	}
	if err := p.checkAdminGroup(user, groups); err != nil {
		return nil, err
	}
	ca, err := p.pki.Authority()
	if err != nil {
		return nil, err
	}
	cert, key, err := p.issuer.issue(pki.Leaf{CommonName: user, Organizations: groups, Client: true, Lifetime: lifetime}, nil, now)
	if err != nil {
		return nil, err
	}
	return pki.Kubeconfig("tripod", p.server, user, ca.TrustPEM(), cert, key)
}

// config is the part of a kubeconfig that this package reads.
type config struct {
	Clusters []struct {
		Cluster struct {
			CA []byte `json:"certificate-authority-data"`
		} `json:"cluster"`
	} `json:"clusters"`
	Users []struct {
		Name string `json:"name"`
		User struct {
			Cert []byte `json:"client-certificate-data"`
			Key  []byte `json:"client-key-data"`
		} `json:"user"`
	} `json:"users"`
}

func parse(file []byte) (config, error) {
	var c config
	if err := yamlfile.Unmarshal(file, &c); err != nil {
		return c, errors.New("it is not a kubeconfig") // the parser's error could contain key material
	}
	return c, nil
}

// Ends returns the earliest expiry time of the client certificates in a kubeconfig, or zero if it has none.
func Ends(file []byte) (time.Time, error) {
	c, err := parse(file)
	if err != nil {
		return time.Time{}, err
	}
	var first time.Time
	for _, u := range c.Users {
		if x, err := pki.ParseCert(u.User.Cert); err == nil && (first.IsZero() || x.NotAfter.Before(first)) {
			first = x.NotAfter
		}
	}
	return first, nil
}

// Renew returns the kubeconfig with the current CA bundle and renewed client certificates. It renews a certificate of
// this cluster after a third of its lifetime, or when its CA has been rotated. Servers, contexts, comments and other
// clusters are preserved. The result equals file if nothing is due. A revoked certificate is an error. In a
// hardened cluster, an admin certificate in system:masters is replaced with a revocable one. A certificate without its
// private key is an error, and so is one that RenewUserFile renews only after a confirmation.
func (p *Peer) Renew(file []byte, now time.Time) ([]byte, error) {
	state, err := p.loadAdminState()
	if err != nil {
		return nil, err
	}
	renewed, _, err := p.renew(file, now, renewalPolicy{groupsOf: state.renewedGroups, issuer: p.issuer})
	return renewed, err
}

func (p *Peer) renew(file []byte, now time.Time, policy renewalPolicy) (_ []byte, issued []Identity, _ error) {
	c, err := parse(file)
	if err != nil {
		return nil, nil, err
	}
	known, err := p.pki.Generations()
	if err != nil {
		return nil, nil, err
	}
	ca, err := p.pki.Authority()
	if err != nil {
		return nil, nil, err
	}
	out, replaced := file, map[string]bool{}
	put := func(old, to []byte) (err error) {
		if replaced[string(old)] { // an earlier entry had the same value, and both were replaced
			return nil
		}
		replaced[string(old)] = true
		out, err = replaceBase64Value(out, old, to)
		return err
	}
	var signers []*x509.Certificate
	for _, g := range known {
		signer, err := pki.ParseCert(g.Bundle.CA.Cert)
		if err != nil {
			return nil, nil, fmt.Errorf("CA generation %d: %w", g.Number, err)
		}
		signers = append(signers, signer)
	}
	for _, cl := range c.Clusters {
		old, err := pki.ParseCert(cl.Cluster.CA)
		if err != nil {
			continue // this cluster has no embedded CA
		}
		// A retired CA is recognized by the cross certificate that it signed for its successor.
		retired := slices.ContainsFunc(ca.Cross, func(x *x509.Certificate) bool { return x.CheckSignatureFrom(old) == nil })
		if retired {
			signers = append(signers, old)
		}
		if retired || slices.ContainsFunc(signers, old.Equal) {
			if err := put(cl.Cluster.CA, ca.TrustPEM()); err != nil {
				return nil, nil, err
			}
		}
	}
	for _, u := range c.Users {
		x, err := pki.ParseCert(u.User.Cert)
		if err != nil {
			continue // this user has no embedded certificate
		}
		signed := slices.ContainsFunc(signers, func(signer *x509.Certificate) bool { return x.CheckSignatureFrom(signer) == nil })
		lifetime := x.NotAfter.Sub(x.NotBefore)
		good := !now.Before(x.NotBefore) && x.NotAfter.Sub(now) > lifetime*2/3 // a certificate issued under a fast clock may not be valid yet
		if !signed {
			continue
		}
		groups, err := policy.groupsOf(x.Subject)
		if err != nil {
			return nil, nil, fmt.Errorf("user %s: %w", u.Name, err)
		}
		old := credentials.Identity{User: x.Subject.CommonName, Groups: x.Subject.Organization}
		if err := policy.issuer.checkRevoked(old); err != nil {
			return nil, nil, fmt.Errorf("entry %q: %w", u.Name, err)
		}
		if good && x.CheckSignatureFrom(ca.Cert) == nil && sameGroups(groups, x.Subject.Organization) {
			continue
		}
		if err := policy.check(u.User.Cert, u.User.Key, signers[:len(known)], now); err != nil {
			return nil, nil, fmt.Errorf("entry %q: %w", u.Name, err)
		}
		if replaced[string(u.User.Cert)] {
			continue
		}
		cert, key, err := policy.issuer.issue(pki.Leaf{CommonName: old.User, Organizations: groups, Client: true, Lifetime: min(lifetime, pki.LeafLifetime)}, &old, now)
		if err != nil {
			return nil, nil, err
		}
		if err := put(u.User.Cert, cert); err != nil {
			return nil, nil, fmt.Errorf("user %s: %w", u.Name, err)
		}
		if err := put(u.User.Key, key); err != nil {
			return nil, nil, fmt.Errorf("user %s: %w", u.Name, err)
		}
		issued = append(issued, Identity{old.User, groups})
	}
	return out, issued, nil
}

// base64Char matches one character of a base64 value.
var base64Char = regexp.MustCompile(`[A-Za-z0-9+/=]`)

// replaceBase64Value replaces each complete occurrence of the base64 encoding of old with that of to.
func replaceBase64Value(file, old, to []byte) ([]byte, error) {
	o, n := []byte(base64.StdEncoding.EncodeToString(old)), []byte(base64.StdEncoding.EncodeToString(to))
	var out []byte
	done := 0 // file[:done] has been copied to out
	for at := 0; len(o) > 0; {
		i := bytes.Index(file[at:], o)
		if i < 0 {
			break
		}
		i += at
		at = i + len(o)
		if base64Char.Match(file[max(i-1, 0):i]) || base64Char.Match(file[at:min(at+1, len(file))]) {
			continue // the match is part of a longer value
		}
		out = append(append(out, file[done:i]...), n...)
		done = at
	}
	if done == 0 {
		return nil, errors.New("a certificate in it spans several lines: join them into one line, or create a new kubeconfig")
	}
	return append(out, file[done:]...), nil
}
