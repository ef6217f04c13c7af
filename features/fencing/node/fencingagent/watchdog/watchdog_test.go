package watchdog

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// fakeDevice stands in for the kernel. These tests must never open a real watchdog.
type fakeDevice struct {
	identity, nowayout string
	busy               bool
	minSeconds         int
	countdown          int // 0 if it is stopped
}

func (d *fakeDevice) feed(seconds int) error {
	if seconds < d.minSeconds {
		return errors.New("the timeout is too short")
	}
	d.countdown = seconds
	return nil
}

func (d *fakeDevice) stop() error {
	d.countdown = 0
	return nil
}

// fakeHost returns a Watchdog for a host with one hardware device, and the softdog that it can load.
func fakeHost(t *testing.T, setting string, hardware *fakeDevice) (*Watchdog, *fakeDevice) {
	w := &Watchdog{setting: setting, marker: filepath.Join(t.TempDir(), "watchdog"), sysfs: t.TempDir()}
	devices, softdog := map[string]*fakeDevice{}, &fakeDevice{identity: softdogIdentity}
	add := func(name string, d *fakeDevice) error {
		devices["/dev/"+name] = d
		dir := filepath.Join(w.sysfs, name)
		return errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/identity", []byte(d.identity+"\n"), 0o600), os.WriteFile(dir+"/nowayout", []byte(d.nowayout+"\n"), 0o600))
	}
	if err := add("watchdog0", hardware); err != nil {
		t.Fatal(err)
	}
	w.loadSoftdog = func() error { return add("watchdog1", softdog) }
	w.open = func(path string) (device, string, error) {
		d := devices[path]
		if d.busy {
			return nil, "", unix.EBUSY
		}
		d.countdown = 60
		return d, d.identity, nil
	}
	return w, softdog
}

func TestWatchdog_SelectsADevice(t *testing.T) {
	for name, c := range map[string]struct {
		setting                   string
		hardware                  fakeDevice
		container, wantFailure    bool
		wantHardware, wantSoftdog int
		wantText                  string
	}{
		"hardware":              {setting: Auto, hardware: fakeDevice{identity: "iTCO_wdt"}, wantHardware: 7, wantText: "iTCO_wdt"},
		"busy hardware":         {setting: Auto, hardware: fakeDevice{busy: true}, wantSoftdog: 7, wantText: "another program"},
		"slow hardware":         {setting: Auto, hardware: fakeDevice{minSeconds: 30}, wantSoftdog: 7, wantText: "too short"},
		"nowayout":              {setting: Auto, hardware: fakeDevice{nowayout: "1"}, wantSoftdog: 7, wantText: "nowayout"},
		"busy device":           {setting: "/dev/watchdog0", hardware: fakeDevice{busy: true}, wantFailure: true, wantText: "another program"},
		"off":                   {setting: None, wantText: "is none"},
		"device in a container": {setting: "/dev/watchdog0", container: true, wantText: "container"},
	} {
		w, softdog := fakeHost(t, c.setting, &c.hardware)
		w.inContainer = c.container
		state := w.Feed(7500 * time.Millisecond)
		if c.hardware.countdown != c.wantHardware || softdog.countdown != c.wantSoftdog || state.Failed != c.wantFailure || !strings.Contains(state.Name+state.Reason, c.wantText) {
			t.Errorf("%s: got %+v and softdog %+v in the case %+v", name, state, softdog, c)
		}
		if err := w.Stop(); err != nil || c.hardware.countdown+softdog.countdown != 0 {
			t.Errorf("%s: a countdown runs after Stop returned %v", name, err)
		}
	}
}

func TestWatchdog_StopsTheCountdownOfACrashedProcess(t *testing.T) {
	var hardware fakeDevice
	crashed, _ := fakeHost(t, Auto, &hardware)
	next := *crashed
	next.setting = None
	crashed.Feed(MaxTimeout)
	if next.Feed(MaxTimeout); hardware.countdown != 0 {
		t.Errorf("the countdown is %d, want it stopped", hardware.countdown)
	}
}
