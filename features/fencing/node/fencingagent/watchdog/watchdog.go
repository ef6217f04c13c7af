// Package watchdog selects and feeds the device that resets the host when the fencing agent hangs or dies.
package watchdog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The settings other than the path of a device.
const (
	Auto = "auto"
	None = "none"
)

// A device must support every whole number of seconds in this range.
const (
	MinTimeout = 3 * time.Second
	MaxTimeout = 8 * time.Second
)

const (
	softdogIdentity = "Software Watchdog"
	retryInterval   = 30 * time.Second
)

// State says which watchdog is in use.
type State struct {
	// Name is empty if there is none, and Reason then says why.
	Name, Reason string
	// Failed means that the host should have a watchdog but has none.
	Failed bool
}

// Watchdog opens a device when it is first fed. It is not safe for concurrent use.
type Watchdog struct {
	setting string
	// marker is a file that names the running device, so that the next process can take it over after a crash.
	marker string

	sysfs       string
	inContainer bool
	open        func(path string) (device, string, error)
	loadSoftdog func() error

	device  device
	state   State
	retryAt time.Time
}

// New returns a Watchdog for the setting Auto, None or a device's path. It keeps one file in runtimeDir.
func New(setting, runtimeDir string) *Watchdog {
	return &Watchdog{
		setting: setting, marker: filepath.Join(runtimeDir, "watchdog"),
		sysfs: "/sys/class/watchdog", inContainer: inContainer(), open: openDevice, loadSoftdog: loadSoftdog,
	}
}

// Feed makes the host reset after the timeout, which is rounded down to seconds, unless Feed or Stop is called again.
func (w *Watchdog) Feed(timeout time.Duration) State {
	if w.device == nil && !time.Now().Before(w.retryAt) {
		w.state, w.retryAt = w.start(), time.Now().Add(retryInterval)
	}
	if w.device != nil {
		if err := w.device.feed(int(timeout / time.Second)); err != nil {
			w.state = failure(errors.Join(fmt.Errorf("%s: %w", w.state.Name, err), w.Stop()).Error())
			w.retryAt = time.Now().Add(retryInterval)
		}
	}
	return w.state
}

// Stop ends the countdown, including one that a crashed process has left running.
func (w *Watchdog) Stop() error {
	w.retryAt = time.Time{}
	if w.device == nil {
		path, _ := os.ReadFile(w.marker) // Without the file, no countdown runs.
		if len(path) == 0 || w.inContainer {
			return nil
		}
		var err error
		if w.device, _, err = w.open(string(path)); err != nil {
			return errors.Join(fmt.Errorf("stop the watchdog %s: %w", path, err), os.Remove(w.marker))
		}
	}
	err := w.device.stop()
	w.device = nil
	return errors.Join(err, os.RemoveAll(w.marker))
}

func failure(reasons ...string) State {
	return State{Failed: true, Reason: strings.Join(reasons, "; ") + ": set fencing.watchdog in noded.yaml to a usable device, or to none"}
}

func (w *Watchdog) start() State {
	if w.inContainer {
		return State{Reason: "this host is a container, and a watchdog would reset the machine that runs it"}
	}
	var skipped []string
	if err := w.Stop(); err != nil {
		skipped = append(skipped, err.Error())
	}
	var name string
	tryEach := func(paths ...string) bool {
		for _, path := range paths {
			identity, err := w.try(path)
			if err == nil {
				name = fmt.Sprintf("%s (%s)", identity, path)
				return true
			}
			skipped = append(skipped, fmt.Sprintf("cannot use %s: %v", path, err))
		}
		return false
	}
	switch {
	case w.setting == None:
		return State{Reason: "fencing.watchdog is none in noded.yaml"}
	case w.setting != Auto:
		tryEach(w.setting)
	case !tryEach(w.devices(false)...):
		if len(w.devices(true)) == 0 {
			if err := w.loadSoftdog(); err != nil {
				skipped = append(skipped, err.Error())
			}
		}
		tryEach(w.devices(true)...)
	}
	if w.device == nil {
		return failure(append([]string{"no watchdog is available"}, skipped...)...)
	}
	return State{Name: strings.Join(append([]string{name}, skipped...), "; ")}
}

// try starts a device if it is suitable.
func (w *Watchdog) try(path string) (identity string, err error) {
	if w.attribute(path, "nowayout") == "1" {
		return "", errors.New("its driver has the option nowayout, so stopping the agent would reset the host")
	}
	if err := os.WriteFile(w.marker, []byte(path), 0o600); err != nil {
		return "", err
	}
	d, identity, err := w.open(path)
	if errors.Is(err, unix.EBUSY) {
		err = errors.New("another program has it open, such as systemd with RuntimeWatchdogSec")
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(w.marker))
	}
	w.device = d
	for timeout := MinTimeout; timeout <= MaxTimeout; timeout += time.Second {
		if err := d.feed(int(timeout / time.Second)); err != nil {
			return "", errors.Join(err, w.Stop())
		}
	}
	return identity, nil
}

// devices lists either the software or the hardware watchdogs.
func (w *Watchdog) devices(software bool) (paths []string) {
	entries, _ := os.ReadDir(w.sysfs) // The directory is missing until a driver is loaded.
	for _, entry := range entries {
		if path := "/dev/" + entry.Name(); (w.attribute(path, "identity") == softdogIdentity) == software {
			paths = append(paths, path)
		}
	}
	return paths
}

func (w *Watchdog) attribute(path, name string) string {
	if path == "/dev/watchdog" {
		path += "0"
	}
	value, _ := os.ReadFile(filepath.Join(w.sysfs, filepath.Base(path), name)) // Some drivers have no attributes.
	return string(bytes.TrimSpace(value))
}

func loadSoftdog() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "modprobe", "softdog").CombinedOutput(); err != nil {
		return fmt.Errorf("modprobe softdog: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// inContainer errs on the side of true, because the watchdog of a container belongs to another system.
func inContainer() bool {
	for _, sign := range []string{"/run/systemd/container", "/run/.containerenv", "/.dockerenv"} {
		if _, err := os.Stat(sign); err == nil {
			return true
		}
	}
	const initialPIDNamespace = 0xEFFFFFFC // PROC_PID_INIT_INO
	var namespace unix.Stat_t
	return unix.Stat("/proc/self/ns/pid", &namespace) != nil || namespace.Ino != initialPIDNamespace
}
