//go:build cluster

package testbed

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestNew_ClonesShareNoIdentity(t *testing.T) {
	b := New(t, Spec{Spare: 2, Bare: 1})
	for _, file := range []string{"/etc/hostname", "/etc/machine-id"} {
		if first := b.Host(1).Run(t, "cat "+file); first == b.Host(2).Run(t, "cat "+file) {
			t.Errorf("got %q in %s of both hosts, want different contents", first, file)
		}
	}
	b.Host(1).Run(t, "echo damaged >/usr/bin/noded")
	b.Host(2).Await(t, "noded --help; dpkg --audit; systemctl is-active containerd", "join")
	b.Host(2).Run(t, `perl -e 'rename("/var/lib/noded", "/var/lib/moved") or die $!'`) // mv would fall back to copying.
	b.Host(3).ExpectFailure(t, "noded --help", "not found")
}

func TestNew_BMCsSwitchAWorker(t *testing.T) {
	b := New(t, Spec{Peers: 1, Workers: 1, BMCs: true})
	peer, worker := b.Leader(t), b.Workers()[0]
	worker.ExpectFailure(t, "controld --help", "not found")
	peer.Run(t, "controld node power off --hard --force "+worker.Name())
	worker.AwaitOff(t)
	worker.ApplyMachine(t, worker.StartIPMI(t, worker.Chassis(t)))
	peer.Run(t, "controld node power on "+worker.Name())
	worker.Await(t, "systemctl is-active noded")
	b.AwaitHealthy(t)
}

func TestCleanup_AfterTheOwnerIsKilled(t *testing.T) {
	prerequisite.Root(t)
	const isOwner = "TRIPOD_TESTBED_OWNER"
	spec := Spec{Name: t.Name(), Bare: 1, WithoutRepository: true}
	if isSet(isOwner) {
		New(t, spec)
		Must(t, syscall.Kill(0, syscall.SIGKILL))
	}
	b := configure(spec)
	t.Cleanup(func() { Must(t, os.RemoveAll(b.Logs)) })
	owner := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	owner.Env = append(os.Environ(), isOwner+"=1", "KEEP=", "REUSE=")
	owner.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := owner.CombinedOutput()
	t.Logf("%s", out)
	wantError(t, err, "killed")
	if journal, err := os.ReadFile(filepath.Join(b.Logs, b.Host(1).Name(), "journal.log")); !strings.Contains(string(journal), "systemd") {
		t.Errorf("got the journal %q (%v), want systemd's messages", journal, err)
	}
	for _, path := range []string{b.Fleet.Dir, "/run/netns/" + b.Fleet.Switch()} {
		if _, err := os.Stat(path); !os.IsNotExist(err) {
			t.Errorf("%s: got %v, want it to be removed", path, err)
		}
	}
}

func TestReuse_NeedsAKeptFleetOfTheSameSpec(t *testing.T) {
	spec := Spec{Bare: 1, WithoutRepository: true}
	run := func(keep, reuse, script string) {
		t.Setenv("KEEP", keep)
		t.Setenv("REUSE", reuse)
		b := New(t, spec)
		if _, err := b.Host(1).Try(script); err != nil {
			t.Errorf("KEEP=%s REUSE=%s: %v", keep, reuse, err)
		}
		Must(t, b.Close(false))
	}
	run("1", "0", "touch /root/kept")
	run("1", "1", "test -e /root/kept")
	_, err := Start(t.Context(), Spec{Name: "other", WithoutRepository: true})
	wantError(t, err, "REUSE needs a kept fleet")
	run("0", "0", "test ! -e /root/kept")
}
