package kubectlplugin

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
	"github.com/tripod-cluster/tripod/features/login/directory/slapdtest"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func whoAmI(t *testing.T, kubeconfig string) (string, error) {
	review, err := clientOf(t, kubeconfig).AuthenticationV1().SelfSubjectReviews().Create(t.Context(), &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s %q", review.Status.UserInfo.Username, slices.Sorted(slices.Values(review.Status.UserInfo.Groups))), nil
}

func wantIdentity(t *testing.T, kubeconfig, want string) {
	t.Helper()
	if got, err := whoAmI(t, kubeconfig); err != nil || !strings.HasPrefix(got, want) {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

const otherCluster = `{apiVersion: v1, kind: Config, current-context: other, contexts: [{name: other, context: {cluster: other, user: other}}],
clusters: [{name: other, cluster: {server: %q, insecure-skip-tls-verify: true}}], users: [{name: other, user: {tokenFile: relative/token}}]}`

func (s site) testLogin(t *testing.T) {
	file, link := filepath.Join(t.TempDir(), "config"), filepath.Join(t.TempDir(), "link")
	must(t, os.WriteFile(file, fmt.Appendf(nil, otherCluster, "https://"+s.address), 0o644))
	must(t, os.Symlink(file, link))
	out, err := s.tryLogin(t, link, "ALEE", slapdtest.Password, "-n", "shop")
	if err != nil || !strings.Contains(out, "Logged in as ldap:ann lee until") {
		t.Fatalf("got %q, %v, want a login", out, err)
	}
	const ann = `ldap:ann lee ["ldap:dev" "ldap:posix" "ldap:shop admins" "system:authenticated"]`
	wantIdentity(t, file, ann)

	firstKey := configOf(t, file).KeyData
	_, err = run(t, link, slapdtest.Password+"\r\n", "login", "--password-stdin")
	must(t, err)
	wantIdentity(t, file, ann)
	config, err := readUnresolved(file)
	must(t, err)
	info, err := os.Stat(file)
	must(t, err)
	if slices.Equal(firstKey, configOf(t, file).KeyData) || info.Mode().Perm() != 0o600 || len(config.Contexts) != 2 ||
		config.Contexts[config.CurrentContext].Namespace != "shop" || config.AuthInfos["other"].TokenFile != "relative/token" {
		t.Errorf("got the mode %v and the contexts %v, want a private file with a new key, the namespace and the other entries", info.Mode(), config.Contexts)
	}

	special := s.logIn(t, slapdtest.SpecialName)
	_, err = run(t, special, slapdtest.Password, "login", "--password-stdin")
	must(t, err)
	wantIdentity(t, special, "ldap:"+strings.ToLower(slapdtest.SpecialName)+` ["ldap:dev" `)

	_, err = clientOf(t, s.logIn(t, "admin")).CoreV1().Secrets("").List(t.Context(), metav1.ListOptions{})
	if !apierrors.IsForbidden(err) {
		t.Errorf("got %v for the directory's admin in its group system:masters, want a refusal", err)
	}
}

func (s site) testLoginOnATerminal(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	result := helptest.Run(t, root(), fmt.Sprintf("login --server %s --ca-hash %s --kubeconfig %s", s.address, s.caHash, file), "bob\n"+slapdtest.Password+"\n")
	if result.Err != nil || !strings.Contains(result.Stderr, "Password of bob at "+s.address) {
		t.Fatalf("got %+v, want a prompt that names the server", result)
	}
	wantIdentity(t, file, "ldap:bob ")
}

func (s site) testRefusals(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	for _, c := range []struct {
		name, password, want string
		flags                []string
	}{
		{name: "bob", password: "wrong horse", want: "the name or the password is wrong"},
		{name: slapdtest.Password, password: "bob", want: "the name or the password is wrong"},
		{name: "locked", password: slapdtest.Password, want: "disabled"},
		{name: "bob", want: "the password is empty"},
		{name: "bob", password: slapdtest.Password, flags: []string{"--ca-hash", strings.Repeat("0", 64)}, want: "the password was not sent"},
	} {
		if _, err := s.tryLogin(t, file, c.name, c.password, c.flags...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %q: got %v, want %q", c.name, c.password, err, c.want)
		}
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("got a kubeconfig, want none after the refusals")
	}
}

func (s site) testRevocation(t *testing.T) {
	files := []string{s.logIn(t, "alee"), s.logIn(t, " ann  LEE")}
	result, err := hostapi.Call(t.Context(), s.socket, securityapi.RevokeUserRoute, securityapi.RevokeRequest{Name: "Ann Lee"})
	if err != nil || !strings.Contains(fmt.Sprint(result.Gaps), `"ldap:ann lee" is still logged in`) {
		t.Errorf("got %+v, %v without the prefix, want a gap that names the person", result, err)
	}
	result, err = hostapi.Call(t.Context(), s.socket, securityapi.RevokeUserRoute, securityapi.RevokeRequest{Name: "LDAP: Ann  Lee"})
	if err != nil || !result.LogsIn || len(result.Gaps) > 0 {
		t.Errorf("got %+v, %v for another spelling, want the person's logins revoked", result, err)
	}
	for _, file := range files {
		await(t, "the revocation", func() error {
			if who, err := whoAmI(t, file); !apierrors.IsUnauthorized(err) {
				return fmt.Errorf("got %s, %v, want status 401", who, err)
			}
			return nil
		})
	}
	out, err := run(t, files[0], slapdtest.Password, "login", "--password-stdin")
	if err != nil || strings.Contains(out, "series") {
		t.Errorf("got %q, %v, want a new login with the directory's groups", out, err)
	}
	wantIdentity(t, files[0], "ldap:ann lee ")
}

func (s site) testDirectoryOutage(t *testing.T) {
	bob := s.logIn(t, "bob")
	s.directory.Stop()
	if _, err := s.tryLogin(t, bob, "bob", slapdtest.Password); err == nil || !strings.Contains(err.Error(), "directory is not available") {
		t.Errorf("got %v, want the outage", err)
	}
	wantIdentity(t, bob, "ldap:bob ")
	wantIdentity(t, s.adminFile, "admin ")
}

func TestLogin_SendsNoPasswordToAnUnprovenServer(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got %s, want no request", r.URL) }))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	file, hash := filepath.Join(t.TempDir(), "config"), strings.Repeat("a", 64)
	must(t, os.WriteFile(file, fmt.Appendf(nil, otherCluster, server.URL), 0o600))
	pinned := "--server " + server.URL + " --ca-hash " + hash
	for flags, want := range map[string]string{
		"":                                     "the context other is not from a login",
		"--server " + server.URL:               "needs --server and --ca-hash",
		pinned:                                 "the password was not sent",
		pinned + "a":                           "64 hexadecimal digits",
		pinned + " --insecure-skip-tls-verify": "does not take --insecure-skip-tls-verify",
		pinned + " --password private":         "can see --password",
		strings.Replace(pinned, "s://", "://", 1): "https://HOST:PORT",
	} {
		if _, err := run(t, file, "private\n", strings.Fields("login ann --password-stdin "+flags)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", flags, err, want)
		}
	}
}
