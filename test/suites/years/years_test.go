//go:build cluster

package main

import (
	"flag"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// The test builds this command and runs it on a fleet host. It passes on the command's flags.
func TestYears_CredentialsRenewUnattended(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{Name: "years", Spare: 1, Images: []string{"web"}})
	bed.Local(t, `go build -ldflags '-s -w' -o "$TRIPOD_FILES/" ./test/suites/years`)
	// The command starts the daemons itself, to give them its adjustable clock.
	bed.Host(1).Run(t, "systemctl disable -q --now containerd")
	bed.Host(1).ConfigureNode(t)
	var flags []string
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			flags = append(flags, "-"+f.Name+"="+f.Value.String())
		}
	})
	// Unlike Host.Run, Stream shows the progress and has no time limit.
	testbed.Must(t, bed.Stream(t.Context(), `exec test/fleet/fleet in 1 env TRIPOD_HOST=years /srv/files/years "$@"`, flags...))
}
