package peer

import (
	"cmp"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/internal/syslog"
)

// The values of MailConfig.TLS.
const (
	MailStartTLS    = "starttls"
	MailImplicitTLS = "implicit"
	MailNoTLS       = "none"
)

var mailPorts = map[string]string{MailStartTLS: "587", MailImplicitTLS: "465", MailNoTLS: "25"}

// MailConfig is an SMTP server with the recipients of the notifications. The zero value is none.
type MailConfig struct {
	// Server is `HOST[:PORT]`. The default port is 587, or 465 with `tls: implicit`, or 25 with `tls: none`.
	Server string `json:"server,omitempty"`
	// From is the sender's address.
	From string `json:"from,omitempty"`
	// To has the recipients' addresses.
	To []string `json:"to,omitempty"`
	// Username is the account at the server. Empty sends without authentication.
	Username string `json:"username,omitempty"`
	// PasswordFile is the path of a file with that account's password.
	PasswordFile string `json:"passwordFile,omitempty" file:"secret"`
	// CAFile is the path of the CA certificates for the server. Empty uses the system's CAs.
	CAFile string `json:"caFile,omitempty" file:"plain"`
	// TLS is `starttls`, `implicit` or `none`. Empty uses `starttls`, which never falls back to plain text.
	TLS string `json:"tls,omitempty"`
}

// Endpoint returns the server's host and port.
func (c MailConfig) Endpoint() (host string, port int, err error) {
	u, err := url.Parse("smtp://" + c.Server)
	if err != nil || u.Host != c.Server || u.Hostname() == "" { // The value is not quoted, because a password may be in it.
		return "", 0, errors.New("a value of the form HOST or HOST:PORT is required")
	}
	port, err = strconv.Atoi(cmp.Or(u.Port(), mailPorts[cmp.Or(c.TLS, MailStartTLS)]))
	if err != nil || port < 1 || port > 65535 {
		return "", 0, errors.New("the port is out of range (1 to 65535)")
	}
	return u.Hostname(), port, nil
}

func (c MailConfig) validate() error {
	if len(c.To) == 0 {
		if c.To = nil; reflect.ValueOf(c).IsZero() {
			return nil
		}
		return errors.New("to: at least one address is required")
	}
	if c.TLS != "" && mailPorts[c.TLS] == "" {
		return fmt.Errorf("tls: %q is not starttls, implicit or none", c.TLS)
	}
	if _, _, err := c.Endpoint(); err != nil {
		return fmt.Errorf("server: %w", err)
	}
	if !isMailAddress(c.From) {
		return fmt.Errorf("from: %q is not an address such as tripod@example.com", c.From)
	}
	if i := slices.IndexFunc(c.To, func(to string) bool { return !isMailAddress(to) }); i >= 0 {
		return fmt.Errorf("to: %q is not one address such as ops@example.com", c.To[i])
	}
	switch {
	case c.Username == "" && c.PasswordFile != "":
		return errors.New("username: a value is required with passwordFile")
	case c.Username != "" && !filepath.IsAbs(c.PasswordFile): // The value is not quoted, because it may be the password.
		return errors.New("passwordFile: the absolute path of a file with the password is required with username")
	case c.TLS == MailNoTLS && (c.Username != "" || c.CAFile != ""):
		return errors.New("tls: username and caFile need TLS; remove them, or remove `tls: none`")
	}
	return validateCAFile(c.CAFile)
}

func isMailAddress(text string) bool {
	_, err := mail.ParseAddress(text)
	return err == nil && !strings.ContainsAny(text, "\r\n")
}

// WebhookConfig is an HTTP server that receives each notification as JSON. The zero value is none.
type WebhookConfig struct {
	// URLFile is the path of a file with the `https://` or `http://` URL, which may contain a token or a password.
	URLFile string `json:"urlFile,omitempty" file:"secret"`
	// CAFile is the path of the CA certificates for the server. Empty uses the system's CAs.
	CAFile string `json:"caFile,omitempty" file:"plain"`
}

func (c WebhookConfig) validate() error {
	if c != (WebhookConfig{}) && !filepath.IsAbs(c.URLFile) { // The value is not quoted, because it may be the URL.
		return errors.New("urlFile: the absolute path of a file with the URL is required")
	}
	return validateCAFile(c.CAFile)
}

// SyslogConfig is a syslog server that receives the notifications. The zero value is none.
type SyslogConfig struct {
	// Server is `tls://HOST`, `tcp://HOST` or `udp://HOST`, with an optional port.
	Server string `json:"server,omitempty"`
	// CAFile is the path of the CA certificates for a `tls://` server. Empty uses the system's CAs.
	CAFile string `json:"caFile,omitempty" file:"plain"`
}

func (c SyslogConfig) validate() error {
	if c == (SyslogConfig{}) {
		return nil
	}
	server, err := syslog.ParseServer(c.Server)
	if err != nil {
		return fmt.Errorf("server: %w", err)
	}
	if c.CAFile != "" && server.Protocol != "tls" {
		return errors.New("caFile: it needs a server that begins with tls://")
	}
	return validateCAFile(c.CAFile)
}

func validateCAFile(path string) error {
	if path != "" && !filepath.IsAbs(path) {
		return fmt.Errorf("caFile: %q is not an absolute path", path)
	}
	return nil
}

func (s SiteConfig) validateNotifications() error {
	if err := s.NotifyMail.validate(); err != nil {
		return fmt.Errorf("notifyMail.%w", err)
	}
	if err := s.NotifyWebhook.validate(); err != nil {
		return fmt.Errorf("notifyWebhook.%w", err)
	}
	if err := s.NotifySyslog.validate(); err != nil {
		return fmt.Errorf("notifySyslog.%w", err)
	}
	return nil
}
