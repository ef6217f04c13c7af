package peer

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// LDAPConfig is a directory that is reached only over TLS. The zero value is none.
type LDAPConfig struct {
	// URLs are the servers, which are tried in order: `ldaps://HOST[:PORT]`, or `ldap://HOST[:PORT]` for StartTLS.
	URLs []string `json:"urls,omitempty"`
	// CAFile is the path of the CA certificates for the servers. Empty uses the system's CAs.
	CAFile string `json:"caFile,omitempty" file:"plain"`
	// BindDN is the account that searches for users and groups. Empty searches anonymously.
	BindDN string `json:"bindDN,omitempty"`
	// BindPasswordFile is the path of a file with that account's password.
	BindPasswordFile string `json:"bindPasswordFile,omitempty" file:"secret"`
	// UserBase is the DN below which the users are.
	UserBase string `json:"userBase,omitempty"`
	// UserAttribute is the attribute with the name that a person types. Empty uses `uid`.
	UserAttribute string `json:"userAttribute,omitempty"`
	// UserFilter is an LDAP filter that a user must also match, such as `(objectClass=person)`.
	UserFilter string `json:"userFilter,omitempty"`
	// GroupBase is the DN below which the groups are. The `cn` of a group is its name.
	GroupBase string `json:"groupBase,omitempty"`
	// GroupFilter is the LDAP filter for a user's groups, in which `{dn}` and `{name}` stand for the user. Empty matches
	// `member`, `uniqueMember` and `memberUid`.
	GroupFilter string `json:"groupFilter,omitempty"`
	// Lifetime is how long a login lasts, from `5m` to `24h`. `0s` uses `10h`.
	Lifetime Duration `json:"lifetime,omitempty"`
}

// Set reports whether a directory is configured.
func (c LDAPConfig) Set() bool { return len(c.URLs) > 0 }

// WithDefaults fills the optional fields.
func (c LDAPConfig) WithDefaults() LDAPConfig {
	c.UserAttribute = cmp.Or(c.UserAttribute, "uid")
	c.GroupFilter = cmp.Or(c.GroupFilter, "(|(member={dn})(uniqueMember={dn})(memberUid={name}))")
	c.Lifetime = cmp.Or(c.Lifetime, Duration(10*time.Hour))
	return c
}

var attributeName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9-]*$`)

// Validate checks what can be checked without the files and the network. An error begins with its key.
func (c LDAPConfig) Validate() error {
	if !c.Set() {
		if c.URLs = nil; reflect.ValueOf(c).IsZero() {
			return nil
		}
		return errors.New("urls: a value is required")
	}
	for _, text := range c.URLs {
		if err := validateLDAPURL(text); err != nil {
			return fmt.Errorf("urls: %w", err)
		}
	}
	c = c.WithDefaults()
	switch lifetime := time.Duration(c.Lifetime); {
	case c.CAFile != "" && !filepath.IsAbs(c.CAFile):
		return fmt.Errorf("caFile: %q is not an absolute path", c.CAFile)
	case c.BindDN == "" && c.BindPasswordFile != "":
		return errors.New("bindDN: a value is required with bindPasswordFile")
	case c.BindDN != "" && !filepath.IsAbs(c.BindPasswordFile): // The value is not quoted, because it may be the password.
		return errors.New("bindPasswordFile: the absolute path of a file with the password is required with bindDN")
	case !attributeName.MatchString(c.UserAttribute):
		return fmt.Errorf("userAttribute: %q is not the name of an attribute, such as uid or sAMAccountName", c.UserAttribute)
	case lifetime < 5*time.Minute || lifetime > 24*time.Hour:
		return fmt.Errorf("lifetime: %v is out of range (5m to 24h)", lifetime)
	}
	return c.validateSearches()
}

func validateLDAPURL(text string) error {
	if strings.ContainsAny(text, "@?") { // It is not quoted, because a password may be in it.
		return errors.New("only ldaps://HOST:PORT is allowed; use bindDN and bindPasswordFile for credentials")
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "ldaps" && u.Scheme != "ldap" || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" {
		return fmt.Errorf("%q is not of the form ldaps://HOST[:PORT] or ldap://HOST[:PORT]", text)
	}
	return nil
}

func (c LDAPConfig) validateSearches() error {
	for _, base := range []struct{ key, dn string }{{"userBase", c.UserBase}, {"groupBase", c.GroupBase}} {
		if dn, err := ldap.ParseDN(base.dn); err != nil || len(dn.RDNs) == 0 {
			return fmt.Errorf("%s: %q is not a DN such as ou=people,dc=example,dc=com", base.key, base.dn)
		}
	}
	for _, filter := range []struct{ key, text string }{{"userFilter", c.UserFilter}, {"groupFilter", c.GroupFilter}} {
		if filter.text == "" {
			continue
		}
		if _, err := ldap.CompileFilter(filter.text); err != nil {
			return fmt.Errorf("%s: %q is not an LDAP filter such as (objectClass=person)", filter.key, filter.text)
		}
	}
	if strings.Contains(c.UserFilter, "{name}") || strings.Contains(c.UserFilter, "{dn}") {
		return errors.New("userFilter: it takes no placeholder; name the attribute in userAttribute")
	}
	if !strings.Contains(c.GroupFilter, "{dn}") && !strings.Contains(c.GroupFilter, "{name}") {
		return errors.New("groupFilter: without {dn} or {name}, every user would get the same groups")
	}
	return nil
}
