package service

import (
	"context"
	"os"
	"path/filepath"
	"testing"
)

// fakeUPS makes scripts the only programs on the PATH. isCut reports whether the UPS was told to cut its outlets.
func fakeUPS(t *testing.T, upsmon, upsdrvctl string) (isCut func() bool) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for name, script := range map[string]string{
		"systemd-run": `while [ "${1#--}" != "$1" ]; do shift; done; exec "$@"`,
		"upsmon":      upsmon,
		"upsdrvctl":   `: >"$PATH/$1"; ` + upsdrvctl,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return func() bool {
		_, err := os.Stat(filepath.Join(dir, "shutdown"))
		return err == nil
	}
}

func TestCutUPSOutlets_OnlyAfterAPowerFailure(t *testing.T) {
	for _, c := range []struct {
		name, upsmon string
		want         bool
	}{
		{name: "upsmon has begun the shutdown", upsmon: "exit 0", want: true},
		{name: "an ordinary shutdown", upsmon: "exit 1"},
	} {
		isCut := fakeUPS(t, c.upsmon, "exit 0")
		if err := cutUPSOutlets(t.Context()); err != nil {
			t.Fatal(err)
		}
		if isCut() != c.want {
			t.Errorf("%s: got a shutdown of the UPS: %t, want %t", c.name, isCut(), c.want)
		}
	}
}

func TestReset_TellsTheUPSBetweenTheSyncAndThePowerOff(t *testing.T) {
	for _, c := range []struct {
		name, upsdrvctl   string
		powerOff, wantErr bool
		want              string
	}{
		{name: "power-off", upsdrvctl: "exit 0", powerOff: true, want: "sync; UPS, power-off; "},
		{name: "failing UPS", upsdrvctl: "exit 1", powerOff: true, wantErr: true, want: "sync; UPS, power-off; "},
		{name: "reboot", upsdrvctl: "exit 0", want: "sync; reboot; "},
	} {
		isCut, got := fakeUPS(t, "exit 0", c.upsdrvctl), ""
		record := func(step string) error {
			if isCut() {
				got += "UPS, "
			}
			got += step + "; "
			return nil
		}
		err := resetCalls{
			sync:     func(context.Context) error { return record("sync") },
			powerOff: func() error { return record("power-off") },
			reboot:   func() error { return record("reboot") },
		}.reset(t.Context(), c.powerOff)
		if got != c.want || (err != nil) != c.wantErr {
			t.Errorf("%s: got %q and the error %v, want %q and an error: %t", c.name, got, err, c.want, c.wantErr)
		}
	}
}
