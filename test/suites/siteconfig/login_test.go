//go:build cluster

package siteconfig

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/login/directory/slapdtest"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	directoryFiles   = "/root/directory"
	fetchSlapdScript = `cd "$TRIPOD_FILES"; fleet=$OLDPWD/test/fleet/fleet
"$fleet" in "$1" cat /var/lib/dpkg/status >dpkg-status
FETCH_RELEASE=$("$fleet" in "$1" sed -n s/^VERSION_CODENAME=//p /etc/os-release) \
  "$OLDPWD/packaging/fetch-debs" "$PWD/dpkg-status" "$PWD/slapd" slapd`
)

// startDirectory runs Debian's slapd on a host, unpacked as in the tests of the package directory.
func (s site) startDirectory(t *testing.T, h testbed.Host) {
	s.Local(t, fetchSlapdScript, strconv.Itoa(h.Number))
	h.Run(t, "rm -rf "+directoryFiles+"; mkdir -p "+directoryFiles+` /opt/slapd; for deb in /srv/files/slapd/*.deb; do dpkg-deb -x "$deb" /opt/slapd; done`)
	for name, content := range slapdtest.Files(t, h.Addr()) {
		h.WriteFile(t, directoryFiles+"/"+name, content)
	}
	h.Run(t, "chmod 600 "+directoryFiles+"/*; systemd-run --collect -u directory --working-directory "+directoryFiles+` sh serve.sh /opt/slapd "ldaps://$ADDRESS"`)
	t.Cleanup(func() { _, _ = h.Try("systemctl stop directory") }) // The test stops it too.
}

// as runs a script with a person's kubeconfig.
func as(person, script string) string {
	return "export KUBECONFIG=/root/people/" + person + "; " + script
}

func (s site) testLogin(t *testing.T) {
	operator, workstation := s.Host(3), s.Host(1)
	s.startDirectory(t, operator)
	config, err := json.Marshal(slapdtest.Config(directoryFiles, "ldaps://"+operator.Addr()))
	testbed.Must(t, err)
	operator.Run(t, apply("ldap: "+string(config)))
	for _, h := range s.Peers() { // Only the operator's host has the files.
		h.Await(t, "controld login alee", ": works", "ldap:ann lee", "ldap:shop admins")
	}
	check, err := testbed.Decode[loginapi.Check](operator, "controld login -o json")
	testbed.Must(t, err)
	// The password is in a file, because the fleet's commands have their scripts as arguments.
	logInAt := func(server, person, name, password string) string {
		workstation.WriteFile(t, "/root/typed", password+"\n")
		return as(person, fmt.Sprintf("kubectl tripod login %s --server %s --ca-hash %s --password-stdin </root/typed", testbed.Quote(name), server, check.CAHash))
	}
	logIn := func(person, name, password string) string { return logInAt(check.Server, person, name, password) }

	operator.Run(t, `kubectl create namespace shop
		kubectl -n shop create rolebinding dev --clusterrole edit --group ldap:dev
		kubectl create clusterrolebinding auditors --clusterrole tripod:auditor --group ldap:auditors`)
	workstation.Run(t, logIn("ann", "ALEE", slapdtest.Password), "Logged in as ldap:ann lee", "ldap:dev, ldap:posix, ldap:shop admins")
	workstation.Await(t, as("ann", "kubectl -n shop create secret generic db"))
	workstation.ExpectFailure(t, as("ann", "kubectl -n default get secrets"), "Forbidden")
	workstation.Run(t, logIn("special", slapdtest.SpecialName, slapdtest.Password)+"; kubectl -n shop get secret db", strings.ToLower(slapdtest.SpecialName))
	workstation.ExpectFailure(t, logIn("admin", "admin", slapdtest.Password)+"; kubectl get nodes", "Logged in as ldap:admin", "Forbidden")
	operator.Run(t, "controld kubeconfig list", "ldap:ann lee")

	const refused = "the name or the password is wrong, or the account is disabled"
	for _, c := range []struct{ name, password, want string }{
		{"bob", "wrong", refused},
		{"bob", "", "the password is empty"},
		{"locked", slapdtest.Password, refused},
		{"bo*", slapdtest.Password, refused},
		{"bob)(uid=bob", slapdtest.Password, refused},
	} {
		workstation.ExpectFailure(t, logIn("nobody", c.name, c.password), c.want)
	}
	for range 5 {
		workstation.ExpectFailure(t, logInAt(operator.Addr(), "nobody", "system:admin", "wrong"), refused)
	}
	workstation.ExpectFailure(t, logInAt(operator.Addr(), "nobody", "system:admin", slapdtest.Password), "too many failed logins")

	for _, h := range s.Peers() {
		workstation.Run(t, logInAt(h.Addr(), "bob", "bob", slapdtest.Password))
	}
	workstation.Run(t, logIn("bob", "bob", slapdtest.Password))
	s.checkAuditor(t, workstation)

	operator.Run(t, "controld kubeconfig revoke --yes 'ldap:ann lee'")
	workstation.Await(t, as("ann", "! kubectl -n shop get secret db"), "logged in")

	operator.Run(t, "systemctl stop directory")
	workstation.ExpectFailure(t, logIn("bob", "bob", slapdtest.Password), "directory is not available")
	workstation.Run(t, "kubectl -n shop delete secret db; "+as("bob", "kubectl get nodes"))
	operator.Await(t, "controld status || test $? = 2", "nobody can log in at")
	for _, h := range s.Peers() {
		h.Run(t, "journalctl -u controld >/root/journal; test -s /root/journal\n"+
			"if grep -r -e horse -e password-for-searche[s] /root/journal /var/lib/controld/audit /var/lib/controld/timeline; then exit 1; fi")
	}
	operator.Run(t, apply("ldap: {}")+"; kubectl delete namespace shop; kubectl delete clusterrolebinding auditors")
	s.AwaitNoWarnings(t)
}

// checkAuditor expects that bob has logged in at each peer.
func (s site) checkAuditor(t *testing.T, workstation testbed.Host) {
	workstation.Await(t, as("bob", "kubectl get nodes,clusterrolebindings,addresspools; kubectl get pods -A"))
	workstation.ExpectFailure(t, as("bob", "kubectl -n shop get secret db"), "Forbidden")
	workstation.ExpectFailure(t, as("bob", "kubectl get --raw /api/v1/nodes/"+workstation.Name()+"/proxy/pods"), "Forbidden")
	workstation.Await(t, as("bob", "kubectl tripod audit secret/db -n shop --verb create --since 1h"), "ldap:ann lee", "201")
	workstation.Await(t, as("bob", "kubectl tripod audit --verb login"), "wrong password or disabled account", "too many failures", "unknown name")
	for _, h := range s.Peers() {
		workstation.Await(t, as("bob", "kubectl tripod audit --verb login --user bob 2>/dev/null | grep accepted"), h.Name())
	}
	stopped := s.followers(t)[0]
	stopped.Run(t, "systemctl stop controld")
	workstation.Await(t, as("bob", "kubectl tripod audit --user bob || echo exit $?"), "The log of "+stopped.Name()+" was not searched", "ldap:bob", "exit 2")
	stopped.Run(t, "systemctl start controld")
	s.AwaitHealthy(t)
}
