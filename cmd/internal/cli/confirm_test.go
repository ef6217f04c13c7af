package cli_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
)

func TestConfirm_Decision(t *testing.T) {
	for name, tc := range map[string]struct {
		flags, typed, environment        string
		invalid, refuses                 bool
		wantAsked, wantChange, wantError bool
	}{
		"yes":               {typed: "Y\n", refuses: true, wantAsked: true, wantChange: true},
		"default answer":    {typed: "\n", wantAsked: true, wantError: true},
		"end of input":      {typed: "\x04", wantAsked: true, wantError: true},
		"flag":              {flags: "-y", typed: "n\n", refuses: true, wantChange: true},
		"dry run with -y":   {flags: "--dry-run -y", typed: "y\n"},
		"invalid dry run":   {flags: "--dry-run", invalid: true, wantError: true},
		"invalid request":   {typed: "y\n", invalid: true, wantError: true},
		"script":            {wantChange: true},
		"refused script":    {refuses: true, wantError: true},
		"maintainer script": {typed: "n\n", environment: "DPKG_MAINTSCRIPT_PACKAGE=shop", wantChange: true},
		"unit":              {typed: "n\n", environment: fmt.Sprint("SYSTEMD_EXEC_PID=", os.Getpid()), wantChange: true},
		"console login":     {typed: "n\n", environment: "SYSTEMD_EXEC_PID=0", wantAsked: true, wantError: true},
	} {
		t.Run(name, func(t *testing.T) {
			if key, value, ok := strings.Cut(tc.environment, "="); ok {
				t.Setenv(key, value)
			}
			plan, changed := cli.Plan{Effects: "This deletes the data."}, false
			if tc.invalid {
				plan.Preview = func(io.Writer) error { return errors.New("invalid") }
			}
			if tc.refuses {
				plan.Unattended = cli.Refuse("add --yes")
			}
			got := helptest.Run(t, cli.Disruptive(&cobra.Command{RunE: func(c *cobra.Command, _ []string) (err error) {
				changed, err = cli.Confirm(c, plan)
				return err
			}}), tc.flags, tc.typed)
			if changed != tc.wantChange || (got.Err != nil) != tc.wantError || got.Asked() != tc.wantAsked || strings.Contains(got.Stderr, plan.Effects) != tc.wantAsked {
				t.Errorf("got change %t and %+v, want %+v", changed, got, tc)
			}
		})
	}
}

func TestAsk_DeclinesWithoutAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent, keyboard := io.Pipe()
		defer keyboard.Close()
		c := &cobra.Command{}
		c.SetContext(t.Context())
		c.SetIn(silent)
		if cli.Ask(c, io.Discard, "Continue?") {
			t.Error("got yes, want no")
		}
	})
}
