package directory_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/login/directory"
	"github.com/tripod-cluster/tripod/features/login/directory/slapdtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func logIn(ctx context.Context, config peer.LDAPConfig, name, password string) (user string, groups []string, err error) {
	c, err := directory.Connect(ctx, config)
	if err != nil {
		return "", nil, err
	}
	defer c.Close()
	account, err := c.Find(name)
	if err != nil {
		return "", nil, err
	}
	if err := c.CheckPassword(account, password); err != nil {
		return "", nil, err
	}
	groups, err = c.Groups(account)
	return account.Name, groups, err
}

func TestLogin_AgainstSlapd(t *testing.T) {
	server := slapdtest.Start(t)
	startTLS, anonymous := server.Config, server.Config
	startTLS.URLs = []string{server.StartTLSURL}
	anonymous.BindDN, anonymous.BindPasswordFile = "", ""
	const right = slapdtest.Password
	groupsOfAnn := []string{"dev", "posix", "shop admins"}
	for kind, config := range map[string]peer.LDAPConfig{"ldaps": server.Config, "StartTLS": startTLS, "anonymous search": anonymous} {
		for _, c := range []struct {
			name, password, user string
			groups               []string
			err                  error
		}{
			{name: "Ann Lee", password: right, user: "ann lee", groups: groupsOfAnn},
			{name: "alee", password: right, user: "ann lee", groups: groupsOfAnn},
			{name: "ｂｏｂ", password: right, user: "bob", groups: []string{"auditors"}},
			{name: slapdtest.SpecialName, password: right, user: strings.ToLower(slapdtest.SpecialName), groups: []string{"dev"}},
			{name: "bob", password: "wrong", err: directory.WrongPassword},
			{name: "bob", password: right + " ", err: directory.WrongPassword},
			{name: "bob", password: "", err: directory.EmptyPassword},
			{name: "bob", password: "\x00", err: directory.EmptyPassword},
			{name: "locked", password: right, err: directory.WrongPassword},
			{name: "expired", password: right, err: directory.AccountExpired},
			{name: "reset", password: right, err: directory.PasswordExpired},
			{name: "twin", password: right, err: directory.AmbiguousName},
			{name: "guest", password: right, err: directory.AmbiguousName},
			{name: "nobody", password: right, err: directory.UnknownName},
			{name: "", password: right, err: directory.UnknownName},
			{name: "bo*", password: right, err: directory.UnknownName},
			{name: "bob)(uid=bob", password: right, err: directory.UnknownName},
			{name: `\62ob`, password: right, err: directory.UnknownName},
			{name: "bob\x00", password: right, err: directory.UnknownName},
		} {
			user, groups, err := logIn(t.Context(), config, c.name, c.password)
			if user != c.user || !slices.Equal(groups, c.groups) || !errors.Is(err, c.err) {
				t.Errorf("%s: %q with %q: got %q, %q, %v, want %q, %q, %v", kind, c.name, c.password, user, groups, err, c.user, c.groups, c.err)
			}
		}
	}
}

func TestLogin_AppliesTheFilters(t *testing.T) {
	config := slapdtest.Start(t).Config
	config.UserFilter = "(description=staff)"
	if _, _, err := logIn(t.Context(), config, "alee", slapdtest.Password); !errors.Is(err, directory.UnknownName) {
		t.Errorf("got %v for somebody outside the filter, want an unknown name", err)
	}
	config.GroupFilter = "(&(member={dn})(cn=dev))"
	if user, groups, err := logIn(t.Context(), config, "bob", slapdtest.Password); user != "bob" || len(groups) > 0 || err != nil {
		t.Errorf("got %q, %q, %v, want bob without a group", user, groups, err)
	}
}

func connect(t *testing.T) *directory.Connection {
	c, err := directory.Connect(t.Context(), slapdtest.Start(t).Config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestProperty_EverySpellingGivesOneName(t *testing.T) {
	c := connect(t)
	spaces := rapid.StringOfN(rapid.RuneFrom([]rune(" \t\u00a0")), 1, 3, -1)
	property.Check(t, 200, func(t *rapid.T) {
		name := rapid.SampledFrom([]string{"ann lee", "bob", strings.ToLower(slapdtest.SpecialName)}).Draw(t, "name")
		var typed strings.Builder
		for _, r := range " " + name + " " {
			switch {
			case r == ' ':
				typed.WriteString(spaces.Draw(t, "spaces"))
			case rapid.Bool().Draw(t, "upper"):
				typed.WriteString(strings.ToUpper(string(r)))
			default:
				typed.WriteRune(r)
			}
		}
		if got, err := c.Find(typed.String()); got.Name != name || err != nil {
			t.Fatalf("%q: got %q, %v, want %q", typed.String(), got.Name, err, name)
		}
	})
}

func TestProperty_ANameIsNeverAFilter(t *testing.T) {
	c := connect(t)
	special := rapid.SampledFrom([]string{"*", "(", ")", `\`, `\2a`, ")(", "|", "&", "!", "=", "\x00", "\xff", ",", "{dn}", "%s"})
	parts := rapid.SliceOfN(rapid.OneOf(special, rapid.SampledFrom([]string{"bob", "b", "uid="})), 0, 4)
	property.Check(t, 300, func(t *rapid.T) {
		typed := strings.Join(parts.Draw(t, "before"), "") + special.Draw(t, "special") + strings.Join(parts.Draw(t, "after"), "")
		if got, err := c.Find(typed); !errors.Is(err, directory.UnknownName) {
			t.Fatalf("%q: got %+v, %v, want an unknown name", typed, got, err)
		}
	})
}

func TestCheck_NamesTheFault(t *testing.T) {
	server, other := slapdtest.Start(t), slapdtest.Start(t)
	other.Stop()
	wrongPassword := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(wrongPassword, []byte("private"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		edit func(*peer.LDAPConfig)
		want string
	}{
		"a first server that is down": {func(c *peer.LDAPConfig) { c.URLs = slices.Concat(other.Config.URLs, c.URLs) }, ""},
		"no server":                   {func(c *peer.LDAPConfig) { c.URLs = other.Config.URLs }, "connection refused"},
		"another CA":                  {func(c *peer.LDAPConfig) { c.CAFile = other.Config.CAFile }, "unknown authority"},
		"another CA with StartTLS":    {func(c *peer.LDAPConfig) { c.CAFile, c.URLs = other.Config.CAFile, []string{server.StartTLSURL} }, "unknown authority"},
		"the system's CAs":            {func(c *peer.LDAPConfig) { c.CAFile = "" }, "certificate"},
		"no certificate in the file":  {func(c *peer.LDAPConfig) { c.CAFile = wrongPassword }, "ldap.caFile has no PEM"},
		"a wrong bind password":       {func(c *peer.LDAPConfig) { c.BindPasswordFile = wrongPassword }, "refuses ldap.bindDN"},
		"a wrong base":                {func(c *peer.LDAPConfig) { c.GroupBase = "ou=none,dc=example,dc=com" }, "ldap.groupBase"},
	} {
		config := server.Config
		c.edit(&config)
		err := directory.Check(t.Context(), config)
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "private")) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestConnect_SendsNoPasswordWithoutTLS(t *testing.T) {
	config := slapdtest.Start(t).Config
	// This is the result "unavailable" for the extended operation with the message ID 1.
	const refusal = "\x30\x0c\x02\x01\x01\x78\x07\x0a\x01\x34\x04\x00\x04\x00"
	for _, c := range []struct{ scheme, answer, want string }{{"ldap", refusal, "StartTLS"}, {"ldap", "", "no answer"}, {"ldaps", "", "no answer"}} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		received := make(chan []byte, 1)
		go func() {
			defer close(received)
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			_, _ = conn.Read(make([]byte, 1)) // The test fails if the client sends nothing.
			_, _ = io.WriteString(conn, c.answer)
			data, _ := io.ReadAll(conn)
			received <- data
		}()
		config.URLs = []string{c.scheme + "://" + listener.Addr().String()}
		timeout := time.Minute
		if c.answer == "" {
			timeout = 500 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		_, err = directory.Connect(ctx, config)
		cancel()
		listener.Close()
		if data := <-received; err == nil || !strings.Contains(err.Error(), c.want) || len(data) == 0 || strings.Contains(string(data), slapdtest.BindPassword) {
			t.Errorf("%s: got %v after %q, want %q and no password", c.scheme, err, data, c.want)
		}
	}
}
