package sitepower

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const stateFormat = 1

// Boot describes the current boot of a host.
type Boot struct {
	ID     string
	Uptime func() time.Duration
}

// CurrentBoot returns this host's boot. Its ID is empty if it cannot be read.
func CurrentBoot() Boot {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return Boot{ID: string(bytes.TrimSpace(id)), Uptime: func() time.Duration {
		var now unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // Every supported kernel has this clock.
		return time.Duration(now.Nano())
	}}
}

// state lets a Sequence continue after a restart of its daemon. It is void after a reboot.
type state struct {
	Format   int      `json:"format"`
	BootID   string   `json:"bootID"`
	IDs      []string `json:"ids"`
	Released Phase    `json:"released"`
	Schedule Schedule `json:"schedule"` // as uptimes
	Host     Host     `json:"host"`
}

// phaseAt returns the last phase that may run at the given uptime.
func (s state) phaseAt(uptime time.Duration) Phase {
	phase := s.Released
	for phase < Peers && s.Schedule[phase+1] <= uptime {
		phase++
	}
	return phase
}

// loadState returns the zero state unless the file is certainly from this boot, so that a host in doubt stays on.
func loadState(path string, boot Boot) state {
	var s state
	data, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(data, &s) != nil || s.Format != stateFormat || boot.ID == "" || s.BootID != boot.ID ||
		s.Released < 0 || boot.Uptime() > s.Schedule[PhaseCount]+giveUpAfter {
		return state{}
	}
	return s
}

// save removes the file if no power-off is in progress.
func (s state) save(path string) error {
	if len(s.IDs) == 0 {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(data), 0o600)
}
