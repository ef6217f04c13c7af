// Package directory finds people and their groups in an LDAP server or Active Directory, and checks their passwords.
//
// It sends nothing but StartTLS before the server's certificate is verified, and follows no referral or alias. The
// name of an [Account] comes from its entry, and a search for that name finds only that entry. Every spelling that the
// directory accepts therefore gives one name, and no two people share one.
package directory

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/settingfile"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// connectTimeout bounds the connection to one server with its first bind, so that the next server gets its turn.
const connectTimeout = 5 * time.Second

// ErrBindRefused means that the directory refuses the account of the settings. Repeating that can lock the account.
var ErrBindRefused = errors.New("the directory refuses ldap.bindDN with ldap.bindPasswordFile")

// Connection is one session with a server. It is not safe for concurrent use.
type Connection struct {
	config       peer.LDAPConfig
	bindPassword string
	ldap         *ldap.Conn
	release      func() bool
}

// Connect returns a session with the first server that works. Its operations fail when ctx ends.
func Connect(ctx context.Context, config peer.LDAPConfig) (*Connection, error) {
	c := &Connection{config: config.WithDefaults()}
	roots, err := readRoots(config.CAFile)
	if err != nil {
		return nil, err
	}
	if config.BindDN != "" {
		if c.bindPassword, err = settingfile.ReadSecret("ldap.bindPasswordFile", config.BindPasswordFile); err != nil {
			return nil, err
		}
	}
	failures := errors.New("ldap.urls is empty")
	for i, server := range config.URLs {
		err := c.open(ctx, server, roots)
		if err == nil {
			return c, nil
		}
		if errors.Is(err, ErrBindRefused) {
			return nil, err
		}
		if i == 0 {
			failures = err
		} else {
			failures = fmt.Errorf("%w; %w", failures, err)
		}
	}
	return nil, failures
}

// readRoots returns nil for the system's CAs.
func readRoots(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	text, err := settingfile.Read("ldap.caFile", path)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(textfile.NormalizeArmor(text)) {
		return nil, errors.New("ldap.caFile has no PEM certificate: convert a binary one with `openssl x509 -inform der`")
	}
	return roots, nil
}

func (c *Connection) open(ctx context.Context, server string, roots *x509.CertPool) error {
	u, err := url.Parse(server)
	if err != nil {
		return err
	}
	startTLS, port := u.Scheme != "ldaps", ldap.DefaultLdapsPort
	if startTLS {
		port = ldap.DefaultLdapPort
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	connecting, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(connecting, "tcp", address)
	if err != nil {
		return err
	}
	// The library takes no context. Closing the socket ends whatever it waits for.
	abort := func() { _ = raw.Close() }
	stopTimeout := context.AfterFunc(connecting, abort)
	err = c.negotiate(connecting, raw, startTLS, &tls.Config{ServerName: u.Hostname(), RootCAs: roots, MinVersion: tls.VersionTLS12})
	if !stopTimeout() {
		err = errors.New("no answer in time")
	}
	if err != nil {
		abort()
		return fmt.Errorf("%s: %w", address, err)
	}
	c.release = context.AfterFunc(ctx, abort)
	return nil
}

// negotiate sets up TLS and binds. The library's goroutines end when the socket is closed.
func (c *Connection) negotiate(ctx context.Context, conn net.Conn, startTLS bool, config *tls.Config) error {
	if !startTLS {
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			return err
		}
		conn = secure
	}
	c.ldap = ldap.NewConn(conn, !startTLS)
	c.ldap.Start()
	if startTLS {
		if err := c.ldap.StartTLS(config); err != nil {
			_ = c.ldap.Close() // StartTLS has stopped the goroutine that would notice the closed socket.
			return fmt.Errorf("StartTLS: %w", err)
		}
	}
	return c.bindForSearches()
}

func (c *Connection) bindForSearches() error {
	_, err := c.ldap.SimpleBind(&ldap.SimpleBindRequest{Username: c.config.BindDN, Password: c.bindPassword, AllowEmptyPassword: c.config.BindDN == ""})
	if ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidCredentials) {
		return fmt.Errorf("%w: %w", ErrBindRefused, err)
	}
	if err != nil {
		return fmt.Errorf("bind for the searches: %w", err)
	}
	return nil
}

// Close ends the session.
func (c *Connection) Close() {
	c.release()
	_ = c.ldap.Close() // Nothing was written that could be lost.
}

// Check connects, and verifies that both bases can be searched.
func Check(ctx context.Context, config peer.LDAPConfig) error {
	c, err := Connect(ctx, config)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, base := range []struct{ key, dn string }{{"ldap.userBase", config.UserBase}, {"ldap.groupBase", config.GroupBase}} {
		result, err := c.ldap.Search(&ldap.SearchRequest{BaseDN: base.dn, Scope: ldap.ScopeBaseObject, Filter: "(objectClass=*)", Attributes: []string{"1.1"}})
		if err != nil {
			return fmt.Errorf("search %s: %w", base.key, err)
		}
		if len(result.Entries) == 0 {
			return fmt.Errorf("%s is not visible: give ldap.bindDN the right to read it", base.key)
		}
	}
	return nil
}
