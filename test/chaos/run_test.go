package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// runScript returns the command for a copy of the script run, in a tree where everything that it calls is a stub.
// install and chaos are the shell code of the installation and of the chaos command. Each removal of the fleet
// appends "down" to the file events.
func runScript(t *testing.T, install, chaos string) *exec.Cmd {
	t.Helper()
	script, err := os.ReadFile("run")
	if err != nil {
		t.Fatal(err)
	}
	const shell = "#!/bin/bash\n"
	top := t.TempDir()
	for name, content := range map[string]string{
		"test/chaos/run":              string(script),
		"test/chaos/application.yaml": "",
		"test/fleet/fleet":            shell + `[ "$1" != down ] || echo down >>events`,
		"test/fleet/up.sh":            shell + install,
		".tripod/bin/go":              shell,
		".tripod/bin/tripod-pack":     shell,
		".tripod/bin/chaos":           shell + `[ "$1" != -print ] || exec echo seed 1 peers 3 workers 0` + "\n" + chaos,
		".tripod/images/web.tar":      "",
		".tripod/images/client.tar":   "",
	} {
		path := filepath.Join(top, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, filepath.Join(top, "test/chaos/run"))
	cmd.Dir, cmd.Env = top, []string{"PATH=" + filepath.Join(top, ".tripod/bin") + ":" + os.Getenv("PATH")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// expectExit asserts the exit code of a finished runScript, and the words in its file events.
func expectExit(t *testing.T, cmd *exec.Cmd, runErr error, code int, events string) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(cmd.Dir, "events"))
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(strings.Fields(string(content)), " "); cmd.ProcessState.ExitCode() != code || got != events {
		t.Errorf("got result %v and events %q, want exit code %d and events %q", runErr, got, code, events)
	}
}

func TestRunScript_ReturnsTheExitCodeOfTheCommand(t *testing.T) {
	for code, exit := range []string{"exit 0", "exit 1"} {
		cmd := runScript(t, "", "echo ran >>events; "+exit)
		expectExit(t, cmd, cmd.Run(), code, "down ran down")
	}
}

func TestRunScript_KeepsTheLogsOfAFailedInstallation(t *testing.T) {
	cmd := runScript(t, `mkdir "$TRIPOD_STATE/logs"; touch "$TRIPOD_STATE/logs/up.log"; exit 1`, "echo ran >>events")
	expectExit(t, cmd, cmd.Run(), 1, "down down")
	if got, err := filepath.Glob(filepath.Join(cmd.Dir, ".tripod/chaos/installation-*/up.log")); len(got) != 1 {
		t.Errorf("got logs %q and error %v, want one up.log", got, err)
	}
}

func TestRunScript_StopsTheCommandBeforeTheFleetOnSIGTERM(t *testing.T) {
	// The stub blocks on a FIFO that nothing writes to.
	cmd := runScript(t, "", `mkfifo fifo; trap 'echo stopped >>events; exit 1' TERM; echo started; while :; do read -rt 1 <>fifo; done`)
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatalf("got %v, want a line from the chaos command", err)
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	expectExit(t, cmd, cmd.Wait(), 130, "down stopped down")
}
