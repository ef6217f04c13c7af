package fleet

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

const installClockOffsetScript = `
program=/usr/local/sbin/clockoffset
cat >$program.new; chmod 755 $program.new; mv $program.new $program
cat >/etc/systemd/system/clock-offset.service <<END
[Unit]
Before=controld.service noded.service noded-fencing.service containerd.service
StartLimitIntervalSec=0
[Service]
Type=exec
ExecStartPre=$program -offset=$0
ExecStart=$program -offset=$0 -watch
Restart=on-failure
CPUWeight=10000
[Install]
WantedBy=multi-user.target
END
systemctl enable --quiet clock-offset`

// SetClockOffset makes the wall clock of controld, noded and containerd on host i jump to the machine's time plus offset,
// in whole seconds. The offset lasts across restarts and reboots, until it is set to 0. Commands, pods and chronyd keep
// the machine's time, so nothing corrects the offset.
func (f Fleet) SetClockOffset(ctx context.Context, i int, offset time.Duration) error {
	if err := f.SetClockOffsetAtBoot(ctx, i, offset); err != nil {
		return err
	}
	script := "systemctl restart clock-offset"
	if offset == 0 {
		script = "systemctl disable --quiet --now clock-offset; clockoffset -offset=0"
	}
	_, err := f.Sh(ctx, i, script)
	return err
}

// SetClockOffsetAtBoot is like SetClockOffset, but takes effect at the next boot. The host must be running.
func (f Fleet) SetClockOffsetAtBoot(ctx context.Context, i int, offset time.Duration) error {
	program, err := clockOffsetProgram()
	if err != nil {
		return err
	}
	install := f.Command(ctx, "in", strconv.Itoa(i), "sh", "-euc", installClockOffsetScript, offset.String())
	install.Stdin = bytes.NewReader(program)
	if out, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("install clockoffset on host %d: %w\n%s", i, err, out)
	}
	return nil
}

var clockOffsetProgram = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "clockoffset")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	build := exec.Command("go", "build", "-ldflags", "-s -w", "-o", dir, "./test/fleet/clockoffset")
	build.Dir, build.Env = Top(), append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build clockoffset: %w\n%s", err, out)
	}
	return os.ReadFile(filepath.Join(dir, "clockoffset"))
})
