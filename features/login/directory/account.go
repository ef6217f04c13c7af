package directory

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/go-ldap/ldap/v3"
)

const (
	maxNameBytes = 256
	// maxGroups keeps the certificate within what TLS accepts.
	maxGroups = 1000
)

// Refusal is a verdict on a name or a password. Every other error means that the directory could not decide.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// The refusals. They never quote a name or a password.
const (
	UnknownName   Refusal = "unknown name"
	AmbiguousName Refusal = "the name does not identify one account"
	EmptyPassword Refusal = "empty password"
	// WrongPassword is also what most directories answer for a disabled account.
	WrongPassword   Refusal = "wrong password or disabled account"
	AccountExpired  Refusal = "expired account"
	PasswordExpired Refusal = "the password must be changed"
)

// Account is a person's entry.
type Account struct {
	DN string
	// Name is normalized. asStored is its spelling in the entry, which a posixGroup must have exactly.
	Name     string
	asStored string
	// expiryDay is the shadowExpire attribute in days since 1970, or 0.
	expiryDay int64
}

// Normalize returns a name in lower case with single spaces, or "" if it is too long or has unprintable characters.
func Normalize(name string) string {
	if !utf8.ValidString(name) {
		return ""
	}
	name = strings.ToLower(strings.Join(strings.Fields(name), " "))
	if len(name) > maxNameBytes || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return ""
	}
	return name
}

// Find returns the account with a name, as a person has typed it.
func (c *Connection) Find(typed string) (Account, error) {
	typed = Normalize(typed)
	entry, err := c.findEntry(typed)
	if err != nil {
		return Account{}, err
	}
	a := Account{DN: entry.DN, asStored: nameOf(entry, c.config.UserAttribute)}
	if a.Name = Normalize(a.asStored); a.Name == "" {
		return Account{}, AmbiguousName
	}
	if a.Name != typed { // An alias must not lead to a name that another entry has too.
		named, err := c.findEntry(a.Name)
		if err != nil {
			return Account{}, err
		}
		if named.DN != a.DN {
			return Account{}, AmbiguousName
		}
	}
	a.expiryDay, _ = strconv.ParseInt(entry.GetEqualFoldAttributeValue("shadowExpire"), 10, 64) // Most entries have none.
	return a, nil
}

func (c *Connection) findEntry(name string) (*ldap.Entry, error) {
	if name == "" {
		return nil, UnknownName
	}
	filter := fmt.Sprintf("(&(%s=%s)%s)", c.config.UserAttribute, ldap.EscapeFilter(name), c.config.UserFilter)
	entries, err := c.search(c.config.UserBase, filter, 2, c.config.UserAttribute, "shadowExpire")
	switch {
	case len(entries) > 1:
		return nil, AmbiguousName
	case err != nil:
		return nil, fmt.Errorf("search ldap.userBase: %w", err)
	case len(entries) == 0:
		return nil, UnknownName
	}
	return entries[0], nil
}

// search can return entries together with an error.
func (c *Connection) search(base, filter string, limit int, attributes ...string) ([]*ldap.Entry, error) {
	result, err := c.ldap.Search(&ldap.SearchRequest{
		BaseDN: base, Scope: ldap.ScopeWholeSubtree, DerefAliases: ldap.NeverDerefAliases,
		Filter: filter, Attributes: attributes, SizeLimit: limit, EnforceSizeLimit: true,
	})
	if result == nil {
		return nil, err
	}
	return result.Entries, err
}

// nameOf returns an attribute's only value, or else the one in the entry's DN, or else "".
func nameOf(entry *ldap.Entry, attribute string) string {
	if values := entry.GetEqualFoldAttributeValues(attribute); len(values) == 1 {
		return values[0]
	}
	dn, err := ldap.ParseDN(entry.DN)
	if err != nil || len(dn.RDNs) == 0 {
		return ""
	}
	for _, part := range dn.RDNs[0].Attributes {
		if strings.EqualFold(part.Type, attribute) {
			return part.Value
		}
	}
	return ""
}

// CheckPassword returns nil if the directory lets the account log in with the password.
func (c *Connection) CheckPassword(a Account, password string) error {
	// A bind without a password is anonymous, and succeeds. Some servers end a password at its first NUL.
	if password == "" || password[0] == 0 {
		return EmptyPassword
	}
	result, err := c.ldap.SimpleBind(&ldap.SimpleBindRequest{Username: a.DN, Password: password, Controls: []ldap.Control{ldap.NewControlBeheraPasswordPolicy()}})
	// Some servers answer for a locked account with the last three codes.
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication,
		ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultConstraintViolation) {
		return WrongPassword
	}
	if err != nil {
		return fmt.Errorf("check the password: %w", err)
	}
	// After a reset, OpenLDAP accepts the temporary password, but only so that it can be changed.
	if policy, ok := ldap.FindControl(result.Controls, ldap.ControlTypeBeheraPasswordPolicy).(*ldap.ControlBeheraPasswordPolicy); ok && policy.Error >= 0 {
		return PasswordExpired
	}
	// `chage -E` disables an account with this attribute, which a bind ignores.
	if a.expiryDay > 0 && a.expiryDay <= time.Now().Unix()/(24*60*60) {
		return AccountExpired
	}
	return c.bindForSearches()
}

// Groups returns the sorted, normalized names of all of an account's groups, or an error. It skips a group without a
// usable name.
func (c *Connection) Groups(a Account) ([]string, error) {
	filter := strings.NewReplacer("{dn}", ldap.EscapeFilter(a.DN), "{name}", ldap.EscapeFilter(a.asStored)).Replace(c.config.GroupFilter)
	entries, err := c.search(c.config.GroupBase, filter, maxGroups, "cn")
	if ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded) {
		return nil, fmt.Errorf("the account has more than %d groups: narrow ldap.groupBase", len(entries))
	}
	if err != nil {
		return nil, fmt.Errorf("search ldap.groupBase: %w", err)
	}
	var names []string
	for _, entry := range entries {
		if name := Normalize(nameOf(entry, "cn")); name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
