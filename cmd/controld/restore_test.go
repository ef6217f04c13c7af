package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// restoredDaemon answers as a peer that has just been restored. The word of each token is its role.
func restoredDaemon(w http.ResponseWriter, r *http.Request) {
	var request membershipapi.TokenRequest
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil || request.Role == "" {
		_, _ = w.Write([]byte("{}"))
		return
	}
	_ = json.NewEncoder(w).Encode(membershipapi.TokenResponse{Word: string(request.Role), Host: "192.0.2.1"})
}

// The restore itself needs root and systemd, so these cases begin where it has succeeded.
func TestClusterRestore_PrintsOnlyItsResultAsJSON(t *testing.T) {
	tokens := map[pki.Role]membershipapi.TokenResponse{
		pki.RoleNode: {Word: "node", Host: "192.0.2.1"},
	}
	const snapshot, set = "cluster.db", "20270105-120000"
	for name, c := range map[string]struct {
		site     bool
		options  enroll.RestoreOptions
		failed   bool
		setState sitebackup.SetState
		want     clusterRestoreResult
		wantCode int
	}{
		"on a peer":       {want: clusterRestoreResult{Source: snapshot}},
		"on a new host":   {options: enroll.RestoreOptions{RecoveryKey: "key"}, want: clusterRestoreResult{Source: snapshot, Tokens: tokens}},
		"drill":           {options: enroll.RestoreOptions{RecoveryKey: "key", Alone: true}, want: clusterRestoreResult{Source: snapshot, Alone: true}},
		"failed check":    {failed: true, want: clusterRestoreResult{Source: snapshot, Incomplete: true}, wantCode: cli.ExitDegraded},
		"site":            {site: true, want: clusterRestoreResult{Source: set, Tokens: tokens}},
		"drill of a site": {site: true, options: enroll.RestoreOptions{Alone: true}, want: clusterRestoreResult{Source: set, Alone: true}},
		"site from a partial set": {
			site: true, setState: sitebackup.Partial,
			want: clusterRestoreResult{Source: set, Tokens: tokens, Incomplete: true}, wantCode: cli.ExitDegraded,
		},
		"site with a failed check": {
			site: true, failed: true, want: clusterRestoreResult{Source: set, Tokens: tokens, Incomplete: true}, wantCode: cli.ExitDegraded,
		},
	} {
		t.Run(name, func(t *testing.T) {
			program, line := root(), "snapshot restore "+snapshot
			finish := func(cmd *cobra.Command, _ []string) error {
				return finishSnapshotRestore(cmd, snapshot, c.options, c.failed)
			}
			path := []string{"snapshot", "restore"}
			if c.site {
				c.options.BackupSet = &sitebackup.Set{ID: set}
				finish = func(cmd *cobra.Command, _ []string) error {
					return (&siteRestore{options: c.options, incomplete: c.failed, setState: cmp.Or(c.setState, sitebackup.Complete)}).finish(cmd)
				}
				line, path = "backup restore --site "+set, []string{"backup", "restore"}
			}
			command, _, err := program.Find(path)
			if err != nil {
				t.Fatal(err)
			}
			command.RunE = finish
			out := (&fakeDaemon{handler: http.HandlerFunc(restoredDaemon)}).runProgram(t, program, line+" -o json", "")
			var got clusterRestoreResult
			if err := json.Unmarshal([]byte(out.Stdout), &got); err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("got %s, %v, want %+v", out.Stdout, errors.Join(err, out.Err), c.want)
			}
			if code := exitCodeOf(out.Err); code != c.wantCode {
				t.Errorf("got the exit code %d for %v, want %d", code, out.Err, c.wantCode)
			}
		})
	}
}

func exitCodeOf(err error) int {
	if err == nil {
		return 0
	}
	return exitCode(err)
}
