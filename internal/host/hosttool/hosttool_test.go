package hosttool

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// fakeTool installs a shell script in PATH.
func fakeTool(t *testing.T, script string) Tool {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "tool"), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return Tool{Name: "tool", Package: "tools"}
}

func TestRun_ReturnsOutputAndExitCode(t *testing.T) {
	tool := fakeTool(t, `read secret; echo "out $1 $secret"; [ "$1" = good ] || { echo "tool: no such disk" >&2; exit 7; }`)
	tool.Input = "hidden\n"
	out, err := tool.Run(t.Context(), "good")
	if err != nil || out != "out good hidden\n" {
		t.Errorf("got %q, %v; want the argument and the input echoed", out, err)
	}
	_, err = tool.Run(t.Context(), "bad")
	if Code(err) != 7 || err.Error() != "tool: no such disk out bad hidden" {
		t.Errorf("got code %d and error %v, want 7 and the program's output", Code(err), err)
	}
}

func TestRun_HidesTheNotificationSocket(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/run/systemd/notify")
	if out, err := fakeTool(t, `echo "${NOTIFY_SOCKET-unset}"`).Run(t.Context()); err != nil || out != "unset\n" {
		t.Errorf("got %q, %v; want unset", out, err)
	}
}

func TestRun_MissingProgramErrorMentionsPackage(t *testing.T) {
	_, err := Tool{Name: "mount.none-such", Package: "none-common"}.Run(t.Context())
	if m := (*NotInstalledError)(nil); !errors.As(err, &m) || !strings.Contains(err.Error(), "apt-get install none-common") {
		t.Error(err)
	}
}

// Cancellation kills the program and its children, unless Leave is set.
func TestRun_CancelKillsProgramUnlessLeaveIsSet(t *testing.T) {
	for _, leave := range []bool{false, true} {
		dir := t.TempDir()
		if err := unix.Mkfifo(dir+"/go", 0o600); err != nil {
			t.Fatal(err)
		}
		tool := fakeTool(t, `(read line <"$1/go"; echo "$line" >"$1/done") & echo $! >"$1/up"; wait`)
		tool.Leave = leave
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			if err := poll.Wait(20*time.Second, func() error {
				if b, _ := os.ReadFile(dir + "/up"); len(b) == 0 {
					return errors.New("the program has not started")
				}
				return nil
			}); err != nil {
				t.Error(err)
			}
		}()
		if _, err := tool.Run(ctx, dir); !errors.Is(err, context.Canceled) {
			t.Errorf("Leave=%v: got %v, want context.Canceled", leave, err)
		}
		if !leave {
			b, _ := os.ReadFile(dir + "/up")
			poll.Until(t, 20*time.Second, "the program's child exits", func() bool {
				stat, err := os.ReadFile("/proc/" + strings.TrimSpace(string(b)) + "/stat")
				return err != nil || strings.Contains(string(stat), ") Z ")
			})
			continue
		}
		f, err := os.OpenFile(dir+"/go", os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteString("x\n"); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, 20*time.Second, "the program keeps running", func() bool { b, _ := os.ReadFile(dir + "/done"); return string(b) == "x\n" })
	}
}
