//go:build cluster

package site

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// TestPages_InstallBackUpAndUpgrade runs every command of three pages on four bare hosts.
func TestPages_InstallBackUpAndUpgrade(t *testing.T) {
	s := newSite(t, "pages", "")
	s.buildBundles("later")
	s.step("installation", followInstallationPage)
	s.step("backup and restore", followBackupPage)
	s.step("upgrade and rollback", followUpgradePage)
}

// TestPages_QuickStart runs every command of the quick start. It uses and then removes the fleet of `make up`.
func TestPages_QuickStart(t *testing.T) {
	prerequisite.Root(t)
	page := readPage(t, "start/quick-start.md")
	down := page.nextCommandBlock(t, "make down")
	defer runInSourceTree(t, down, 0)
	runInSourceTree(t, page.nextCommandBlock(t, "make up"), 0)
	list := page.nextCommandBlock(t, "k get")
	list.script = page.nextCommandBlock(t, "k()").script + "\n" + list.script
	if out := runInSourceTree(t, list, 0); strings.Count(out, " Ready ") != 3 || strings.Count(out, " Running ") != 3 {
		t.Errorf("got\n%s\nwant three Ready nodes and three Running pods", out)
	}
	for _, keyword := range []string{"curl", "noded status", "kill"} {
		runInSourceTree(t, page.nextCommandBlock(t, keyword), 0)
	}
	if out := runInSourceTree(t, page.nextCommandBlock(t, "controld status"), 2); !strings.Contains(out, "unreachable") {
		t.Errorf("got\n%s\nwant an unreachable peer", out)
	}
	runInSourceTree(t, page.nextCommandBlock(t, "start"), 0)
	page.requireAllRan(t)
}

// runInSourceTree runs a block on this machine, without the variables that select this package's fleet.
func runInSourceTree(t *testing.T, b commandBlock, wantExitCode int) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", b.script)
	cmd.Dir = fleet.Top()
	cmd.Env = slices.DeleteFunc(cmd.Environ(), regexp.MustCompile(`^(FLEET_|MAKE|TRIPOD_STATE=)`).MatchString)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantExitCode {
		t.Fatalf("%s: got %v, want exit code %d\n%s", b.script, err, wantExitCode, out)
	}
	compareWithPage(t, b, string(out))
	return string(out)
}

func compareWithPage(t *testing.T, b commandBlock, output string) {
	t.Helper()
	if missing := b.missingLines(output); len(missing) > 0 {
		t.Errorf("%s: got\n%s\nwant these lines, which the page shows:\n%s", b.script, output, strings.Join(missing, "\n"))
	}
}

// runBlock runs a block in /root of each host in turn, with the fleet's addresses. It returns the last output.
func (s site) runBlock(b commandBlock, hosts ...int) (output string) {
	s.Helper()
	b = b.withReplacements("192.0.2.", s.Fleet.Net+".", "amd64", s.Host(hosts[0]).Run(s, "dpkg --print-architecture"))
	for _, host := range hosts {
		output = s.Host(host).Run(s, "exec 2>&1; cd /root\n"+b.script)
		compareWithPage(s.T, b, output)
	}
	return output
}

// findInOutput returns the first match of pattern, for a value that the reader copies from one step to the next.
func (s site) findInOutput(output, pattern string) string {
	s.Helper()
	found := regexp.MustCompile(pattern).FindString(output)
	if found == "" {
		s.Fatalf("got\n%s\nwant a match of %s", output, pattern)
	}
	return found
}

// aptSetupLine matches the command that configures apt on a new host, in the output of `controld token`.
const aptSetupLine = `.*/tripod/v1/bootstrap.*`

// bootWithBundle runs a page's `make bundle` command, boots bare hosts and moves the bundle to /root on the first one.
// The command reuses the packages and leaves the bundle in .tripod alone, because other tests may be reading them.
func (s site) bootWithBundle(makeBundle commandBlock, hosts int) {
	s.Helper()
	makeBundle.script += fmt.Sprintf(" -o deb BUNDLE_DIR=%q IMAGE_SOURCE=${IMAGE_SOURCE:-packages,registry}", s.State)
	bundle := s.findInOutput(runInSourceTree(s.T, makeBundle, 0), `tripod-[^/\s]+\.tar`)
	testbed.Must(s, s.Fleet.Up(s.Context(), hosts))
	s.Host(1).Run(s, fmt.Sprintf("mv %s /root", s.copyToHost(1, bundle)))
	testbed.Must(s, os.Remove(filepath.Join(s.State, bundle)))
}

func followInstallationPage(s site) {
	page := readPage(s.T, "install/air-gapped-installation.md")
	next := func(keyword string) commandBlock { return page.nextCommandBlock(s.T, keyword) }
	s.bootWithBundle(next("make bundle"), 4)
	for _, keyword := range []string{"hostname", "df "} {
		s.runBlock(next(keyword), 1, 2, 3, 4)
	}
	s.runBlock(next("tar -xf"), 1)
	s.runBlock(next("apt-get install"), 1)
	s.Host(1).Run(s, nodeSettings)
	for _, keyword := range []string{"preflight", "controld init", "supply add"} {
		s.runBlock(next(keyword), 1)
	}
	printed := s.runBlock(next("controld token"), 1)
	withToken := func(b commandBlock, role, printed string) commandBlock {
		token := `tripod1\.` + role + `\.\S+`
		return b.withReplacements(s.findInOutput(b.script, token), s.findInOutput(printed, token))
	}
	s.runOnEach([]int{2, 3, 4}, s.findInOutput(printed, aptSetupLine))
	s.runBlock(next("apt-get install"), 2, 3)
	peerToken, joinPeer := next("controld token"), next("controld join")
	for _, host := range []int{2, 3} {
		s.runBlock(withToken(joinPeer, "peer", s.runBlock(peerToken, 1)), host)
	}
	s.runBlock(next("apt-get install"), 4)
	s.runOnEach([]int{2, 3, 4}, nodeSettings)
	s.runBlock(withToken(next("noded join"), "node", printed), 1, 2, 3, 4)
	s.findInOutput(s.runBlock(next("controld status"), 2), "exit code 0")
	for _, keyword := range []string{"tripod-ingress", "kubectl apply", "wget", "kubectl delete"} {
		s.runBlock(next(keyword), 3)
	}
	page.requireAllRan(s.T)
}

// takeSnapshotFromPage runs the commands of the backup page that do not disturb the cluster, and returns the page.
func takeSnapshotFromPage(s site) manualPage {
	page := readPage(s.T, "recover/backup.md")
	s.runBlock(page.nextCommandBlock(s.T, "snapshot save"), 2)
	s.runBlock(page.nextCommandBlock(s.T, "snapshot verify"), 2)
	return page
}

func followBackupPage(s site) {
	s.Host(2).Run(s, "kubectl create configmap before-snapshot")
	page := takeSnapshotFromPage(s)
	s.Host(2).Run(s, "controld snapshot save; kubectl delete configmap before-snapshot; kubectl create configmap after-snapshot")
	name := s.findInOutput(s.runBlock(page.nextCommandBlock(s.T, "snapshot list"), 2), `manual-\S+\.db`)

	s.Host(2).ExpectFailure(s, page.nextCommandBlock(s.T, "snapshot restore").withReplacements("SNAPSHOT", name).script, "nothing was changed")
	s.Host(2).Run(s, "kubectl get configmap after-snapshot")
	s.runBlock(page.nextCommandBlock(s.T, "restore --yes").withReplacements("SNAPSHOT", name), 2)
	s.awaitHealthy()
	s.runBlock(page.nextCommandBlock(s.T, "controld status"), 2)
	s.Host(1).Run(s, "kubectl get configmap before-snapshot")
	s.Host(1).ExpectFailure(s, "kubectl get configmap after-snapshot", "NotFound")

	s.Host(2).Run(s, "cd /root; touch s3-access s3-secret backup-key")
	s.runBlock(page.nextCommandBlock(s.T, "install -o"), 2)
	s.Host(2).Run(s, "runuser -u controld cat /etc/controld/s3-secret")
	page.requireAllRan(s.T)
}

func followUpgradePage(s site) {
	page := readPage(s.T, "operate/upgrade.md")
	next := func(keyword string) commandBlock { return page.nextCommandBlock(s.T, keyword) }
	installed := s.daemonVersions()[0]
	s.runBlock(next("supply add").withReplacements("tripod-VERSION-amd64.tar", s.copyToHost(1, "later.tar")), 1)
	s.runBlock(next("upgrade --check"), 1)
	s.wantVersion(installed)
	s.runBlock(next("controld upgrade"), 1)
	s.wantVersion(installed + "+later")
	s.runBlock(next("upgrade back"), 1)
	s.wantVersion(installed)

	// The worker has version 1 of a system package, and the supply has version 2.
	s.Host(1).Run(s, "install -D -t /etc/controld/keyrings "+s.copyToHost(1, "site-key.gpg"))
	s.addToSupply(1, "shop.tar")
	s.Host(4).Run(s, fmt.Sprintf("apt-get update -qq; %s libsite=1", aptInstallCommand))
	script, result := next("--system").script, make(chan error, 1)
	go func() {
		_, err := s.Host(1).Try(script)
		result <- err
	}()
	s.Host(4).AwaitOff(s)
	s.Host(4).Start(s)
	testbed.Must(s, <-result)
	s.Host(4).Run(s, "dpkg-query -W -f '${Version}' libsite | grep -x 2")

	s.runBlock(next("kubectl annotate").withReplacements("NODE", s.Host(4).Name()), 1)
	s.awaitHealthy()
	page.requireAllRan(s.T)
}
