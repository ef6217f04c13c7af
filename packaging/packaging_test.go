// Package packaging holds the debian tree, the systemd units, the manual pages and the scripts that make packages and
// a repository of them. Its Go part is only these tests of what the units and maintainer scripts promise.
package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// unit reads a unit file into section.key → values.
func unit(t *testing.T, name string) map[string][]string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("systemd", name))
	if err != nil {
		t.Fatal(err)
	}
	u, section := map[string][]string{}, ""
	for _, line := range strings.Split(string(b), "\n") {
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, "["):
			section = strings.Trim(line, "[]")
		default:
			k, v, ok := strings.Cut(line, "=")
			if !ok {
				t.Errorf("%s: %q is neither a section nor a setting", name, line)
			}
			u[section+"."+k] = append(u[section+"."+k], v)
		}
	}
	return u
}

func want(t *testing.T, unit map[string][]string, settings map[string]string) {
	t.Helper()
	for k, v := range settings {
		if got := strings.Join(unit["Service."+k], " "); got != v {
			t.Errorf("%s=%q, want %q", k, got, v)
		}
	}
}

func TestDaemonsAreWatched(t *testing.T) {
	for _, name := range []string{"controld", "noded"} {
		u := unit(t, name+".service")
		reload := map[string]string{
			"controld": "/usr/bin/controld config --check --config /etc/controld/controld.yaml /bin/kill -HUP $MAINPID /usr/bin/controld reload",
			"noded":    "/bin/kill -HUP $MAINPID /usr/bin/noded config --check --config /etc/noded/noded.yaml",
		}
		want(t, u, map[string]string{"Type": "notify", "Restart": "always", "NotifyAccess": "main",
			"ExecStart":  "/usr/bin/" + name + " run --config /etc/" + name + "/" + name + ".yaml",
			"ExecReload": reload[name]})
		if len(u["Service.WatchdogSec"]) != 1 {
			t.Errorf("%s has no watchdog", name)
		}
		if got := u["Unit.StartLimitIntervalSec"]; len(got) != 1 || got[0] != "0" {
			t.Errorf("%s gives up after some restarts (StartLimitIntervalSec %v); it must come back by itself however long the outage", name, got)
		}
	}
}

// Pods survive noded, and containerd sees the volumes that noded mounts.
func TestNodedLeavesPodsAlone(t *testing.T) {
	u := unit(t, "noded.service")
	want(t, u, map[string]string{"KillMode": "process", "Delegate": "yes"})
	// every option that systemd.exec(5) implements with a mount namespace of the service's own
	for _, k := range []string{"ProtectSystem", "ProtectHome", "ProtectProc", "ProcSubset", "PrivateTmp", "PrivateDevices", "PrivateMounts", "PrivateUsers",
		"PrivateNetwork", "PrivateIPC", "ProtectKernelTunables", "ProtectKernelModules", "ProtectKernelLogs", "ProtectControlGroups", "ProtectClock", "ProtectHostname",
		"ReadWritePaths", "ReadOnlyPaths", "InaccessiblePaths", "ExecPaths", "NoExecPaths", "TemporaryFileSystem", "BindPaths",
		"BindReadOnlyPaths", "MountFlags", "MountAPIVFS", "RootDirectory", "RootImage", "LogNamespace", "DynamicUser"} {
		if v, ok := u["Service."+k]; ok {
			t.Errorf("%s=%v gives noded a view of its own", k, v)
		}
	}
}

// /var/lib/noded may be a link to a bigger disk, which systemd refuses for a StateDirectory.
func TestNodedStartsWhereItsStateIsALink(t *testing.T) {
	u := unit(t, "noded.service")
	if v, ok := u["Service.StateDirectory"]; ok {
		t.Errorf("StateDirectory=%v", v)
	}
	if got := u["Unit.RequiresMountsFor"]; len(got) != 1 || got[0] != "/var/lib/noded" {
		t.Errorf("noded does not wait for the disk of its state: RequiresMountsFor=%v", got)
	}
}

func TestControldIsConfined(t *testing.T) {
	want(t, unit(t, "controld.service"), map[string]string{
		"User": "controld", "CapabilityBoundingSet": "", "AmbientCapabilities": "", "NoNewPrivileges": "yes", "ProtectSystem": "strict",
		"ProtectHome": "yes", "PrivateDevices": "yes", "PrivateTmp": "yes", "RestrictNamespaces": "yes", "MemoryDenyWriteExecute": "yes",
		"RestrictAddressFamilies": "AF_INET AF_INET6 AF_UNIX AF_NETLINK", "StateDirectoryMode": "0700", "UMask": "0077",
		"ReadWritePaths": "-/mnt -/media -/var/backups",
	})
}

// Raft data is deleted by nobody but the operator.
func TestPurgeKeepsData(t *testing.T) {
	b, err := os.ReadFile("deb/controld.postrm")
	if err != nil {
		t.Fatal(err)
	}
	script := strings.ReplaceAll(string(b), "#DEBHELPER#", "")
	for what, keeps := range map[string]bool{"raft/log": true, "peer.json": true, "snapshots/auto-1.db": true, "audit/audit.log": false, "tmp/x": false} {
		root := t.TempDir()
		file := filepath.Join(root, "var/lib/controld", what)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		// in a tree of its own, with every user command out of reach
		s := strings.NewReplacer(" /var/", " "+root+"/var/", " /etc/", " "+root+"/etc/", "command -v ", "false ").Replace(script)
		if rest := strings.ReplaceAll(s, root, ""); strings.Count(rest, "/var/")+strings.Count(rest, "/etc/") != strings.Count(s, root+"/var/")+strings.Count(s, root+"/etc/") {
			t.Fatalf("the script names a path that would not be kept inside the test's own tree:\n%s", s)
		}
		c := exec.Command("sh", "-s", "purge")
		c.Stdin = strings.NewReader(s)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("purge: %v\n%s", err, out)
		}
		_, err = os.Stat(file)
		if kept := err == nil; kept != keeps {
			t.Errorf("purge with %s: kept %v, want %v", what, kept, keeps)
		}
		if keeps && !strings.Contains(string(out), "rm -r") {
			t.Errorf("purge keeps %s and does not say how to delete it: %q", what, out)
		}
	}
}

// The keys of encryption at rest open the snapshots, here and on other machines: they are
// deleted by nobody but the operator either, whatever their file is called.
func TestPurgeKeepsTheKeys(t *testing.T) {
	b, err := os.ReadFile("deb/controld.postrm")
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	files := map[string]string{
		"var/lib/controld/peer.json":       "{}",
		"etc/controld/encryption.yaml":     "apiVersion: apiserver.config.k8s.io/v1\r\nkind: EncryptionConfiguration\r\n",
		"etc/controld/old keys/2025.json":  `{"apiVersion": "apiserver.config.k8s.io/v1", "kind":"EncryptionConfiguration"}`,
		"etc/controld/controld.yaml":       "# encryptionConfig is a file with an EncryptionConfiguration, whose kind: is that\n",
		"etc/controld/admin.kubeconfig":    "kind: Config\n",
		"etc/controld/webhooks/audit.yaml": "kind: Config\n",
	}
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	purge := func() string {
		t.Helper()
		s := strings.NewReplacer(" /var/", " "+root+"/var/", " /etc/", " "+root+"/etc/", "command -v ", "false ", "#DEBHELPER#", "").Replace(string(b))
		if rest := strings.ReplaceAll(s, root, ""); strings.Count(rest, "/var/")+strings.Count(rest, "/etc/") != strings.Count(s, root+"/var/")+strings.Count(s, root+"/etc/") {
			t.Fatalf("the script names a path that would not be kept inside the test's own tree:\n%s", s)
		}
		c := exec.Command("sh", "-s", "purge")
		c.Stdin = strings.NewReader(s)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("purge: %v\n%s", err, out)
		}
		return string(out)
	}
	out := purge()
	for name := range files {
		_, err := os.Stat(filepath.Join(root, name))
		if kept, want := err == nil, strings.HasSuffix(name, "peer.json") || strings.HasSuffix(name, "encryption.yaml") || strings.HasSuffix(name, "2025.json"); kept != want {
			t.Errorf("%s: kept %t, want %t", name, kept, want)
		}
	}
	if !strings.Contains(out, "encryption at rest") {
		t.Errorf("it does not say what is left: %q", out)
	}
	if err := os.RemoveAll(filepath.Join(root, "etc/controld/old keys")); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(root, "etc/controld/encryption.yaml")); err != nil {
		t.Fatal(err)
	}
	if out := purge(); strings.Contains(out, "encryption at rest") {
		t.Errorf("without keys it says %q", out)
	}
	if _, err := os.Stat(filepath.Join(root, "etc/controld")); !os.IsNotExist(err) {
		t.Errorf("without keys the directory stays: %v", err)
	}
}

func TestScriptsParse(t *testing.T) {
	prerequisite.Programs(t, "bash")
	for shell, patterns := range map[string][]string{
		"sh":   {"deb/*.preinst", "deb/*.postinst", "deb/protect-application-packages", "deb/*.postrm", "deb/*.prerm", "setup"},
		"bash": {"deb/apt-download-hook", "build-debs", "build-deps", "build-repo", "debian-sources", "fetch-debs", "fetch-restic", "signing-key", "third-party-notices", "images/build", "images/debian-tree", "../.ci/*", "../test/fleet/fleet", "../test/fleet/*.sh"},
	} {
		for _, p := range patterns {
			files, err := filepath.Glob(p)
			if err != nil || len(files) == 0 {
				t.Errorf("%s matches nothing: %v", p, err)
			}
			for _, f := range files {
				if out, err := exec.Command(shell, "-n", f).CombinedOutput(); err != nil {
					t.Errorf("%s: %s", f, out)
				}
			}
		}
	}
}
